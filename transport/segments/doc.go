// Package segments stores journals in a place that cannot append: a bucket, or an encrypted target.
//
// Its Place shows the usual file journal/<entry>, and stores it as the files journal/<entry>/<offset>. Other names
// pass through. docs/format-bucket.md has the format. The promises:
//
//   - A segment has whole frames, appears atomically, and is never replaced. So a crash leaves a shorter journal.
//   - Extend accepts stored segments that its content begins with, such as that of a request whose answer was lost.
//     For any other segment in its way the error is backend.ErrExists: this writer cannot continue the journal.
//   - A read reports a missing segment before a later one as fault.Corrupt, after the bytes before it. Two cases would
//     cost a listing at every poll, and are left to repository.JournalProblems: a journal without its first segment
//     does not exist, and Tail takes the first missing segment for the end.
//   - Remove begins with the last segment.
//   - A journal that was set aside (journal.AsideExt) is not listed, read, begun or removed. Only its first
//     name in quarantine opens it, as that of a journal that was renamed.
//   - Whoever writes or follows a journal from its beginning needs no listing of a bucket.
package segments
