// Package ranges reads a large remote file over several connections, because one often gives only a part of the link.
//
// A file begins as one stream. A [Reader] measures how long it waits for that stream, and changes to parallel ranges
// only if they can be faster. It promises:
//
//   - The bytes are those of the stream, in order. If a range fails, the file continues as one stream, so every error
//     that the caller sees is the stream's.
//   - A small file, the beginning of a large one, and a file with a slow consumer cost no further request.
//   - At most 8 MiB are requested ahead of the consumer.
//   - Only one file of the process is read in ranges at a time, so these 8 MiB are all the memory. Other files have
//     their own connections meanwhile, and one of them takes over when that file ends.
package ranges
