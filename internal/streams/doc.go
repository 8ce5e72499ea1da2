// Package streams has the readers and writers that stand between a file and a repository: they compare, count, hash,
// limit and share out a stream of bytes that is copied anyway.
//
// It also guards against faulty reads. [StableFile] makes the verification of a file hold for its other reads,
// [ReadTwice] is for bytes that have no checksum yet, and [ChooseIntact] selects an intact copy among several.
//
// What it promises:
//
//   - Memory is bounded: no function holds more of a stream than a few buffers of a fixed size.
//   - An error of one end is never taken for one of the other: [Meter] keeps that of its reader, [Sink] that of its
//     writer, [Comparer] that of the file which it compares with.
//   - Two streams count as the same only up to a byte that was read from both.
//   - No goroutine is left after [FanOut] has returned, or after [Hash.Close].
package streams

import "errors"

// ErrEnough ends a copy whose writer needs no more. The copy itself has not failed then.
var ErrEnough = errors.New("enough")
