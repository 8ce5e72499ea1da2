// Package s3 is a backend.Place under a prefix of an S3 bucket. A file is the object of the same name.
//
// It promises:
//   - A file is reported as missing only if the repository is known to exist. A mistyped bucket or prefix, and a
//     denied request, are other errors. No bucket is ever created.
//   - There are no temporary objects, and writing needs no right to delete. A crash leaves whole objects and
//     unfinished multipart uploads, which no reader sees, and which a later Put resumes.
//   - After a lost answer, Create and Publish determine the outcome from the stored bytes.
//   - The store verifies each upload by its Content-MD5. A download never mixes two versions of an object,
//     also when it is fetched in parallel ranges.
//   - With lock=, every object that a recovery needs is written with a lock, dated by the clock of the store.
//   - With as-of=, nothing that was written or deleted after that time has an effect, and nothing is written.
//   - In a versioned bucket, a file that is replaced again and again moves to a new key after 500 writes.
//   - Memory does not grow with the size of a file. No error or log line contains a credential.
//
// docs/s3.md is the manual, and docs/format-bucket.md describes the objects.
package s3
