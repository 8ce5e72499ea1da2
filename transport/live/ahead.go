package live

import (
	"cmp"
	"context"

	"zodbrepl/incremental/blob"
	"zodbrepl/incremental/history"
	"zodbrepl/internal/sys/timeout"
)

// Blobs go ahead of the frames that name them. Over a long line they take two round trips, and then a frame takes one.
// So those of later commits are on their way while the frames of earlier ones are. A frame follows when the place has
// made all blobs up to it durable.
const (
	// batchesAhead is how many batches of blobs are on their way at most; what is committed meanwhile is the next one.
	batchesAhead = 8
	// bytesAhead is how many bytes they have. A single frame may name more.
	bytesAhead = 4 << 20
)

// batch is some blobs on their way to a place.
type batch struct {
	at    int // offset in the journal of the first frame that names them
	bytes int64
	done  chan error
}

// bring sends the blobs of the next frames, and returns the end of the journal that the place may have now.
func (s *sender) bring(ctx context.Context, now streamed) (end int, err error) {
	end = max(s.has.sent, s.limit(now))
	if s.Ship == nil { // the repository has them
		return end, nil
	}
	for len(s.ahead) > 0 && len(s.ahead[0].done) > 0 {
		err := <-s.ahead[0].done
		if s.ahead = s.ahead[1:]; err != nil {
			_ = s.settle()
			s.has.asked = s.has.sent
			return 0, err
		}
	}
	s.sendBlobs(ctx, now)
	if len(s.ahead) > 0 {
		end = min(end, s.ahead[0].at)
	}
	if next := now.firstNamed(s.has.asked); next < len(now.named) {
		end = min(end, now.named[next].at)
	}
	return end, nil
}

// sendBlobs sends the blobs of as many frames as possible, in one batch.
func (s *sender) sendBlobs(ctx context.Context, now streamed) {
	batches, size, before := 0, int64(0), int64(0)
	for _, b := range s.ahead {
		if len(b.done) == 0 {
			batches, before = batches+1, before+b.bytes
		}
	}
	if s.shipping != nil || batches == batchesAhead { // a shipment may be sending the same ones
		return
	}
	var blobs []blob.Blob
	first := now.firstNamed(s.has.asked)
	for _, n := range now.named[first:] {
		more := int64(0)
		for _, b := range n.blobs {
			more += b.Size
		}
		if before+size > 0 && before+size+more > bytesAhead {
			break
		}
		blobs, size, s.has.asked = append(blobs, n.blobs...), size+more, n.at+1
	}
	if len(blobs) == 0 {
		return
	}
	b := batch{now.named[first].at, size, make(chan error, 1)}
	s.ahead = append(s.ahead, b)
	go func() {
		b.done <- s.PutBlobs(ctx, blob.Each(blobs), s.repository, nil)
		s.stream.change(func() {})
	}()
}

// meanwhile changes the journal behind an entry, and sends the blobs of what is committed meanwhile.
func (s *sender) meanwhile(ctx context.Context, entry history.Name, change func() error) error {
	if s.Ship == nil { // the repository has no limit, but its stalls are reported too
		return timeout.Do(context.WithoutCancel(ctx), timeout.Limit{Where: s}, change)
	}
	if s.shipping != nil {
		return change()
	}
	done := make(chan error, 1)
	go func() { done <- change() }()
	for {
		now := s.stream.now()
		if now.entry == entry {
			s.sendBlobs(ctx, now)
		}
		select {
		case err := <-done:
			return err
		case <-now.changed:
		}
	}
}

// settle waits for the blobs that are on their way. After an error they are sent again.
func (s *sender) settle() (err error) {
	for _, b := range s.ahead {
		err = cmp.Or(err, <-b.done)
	}
	if s.ahead = nil; err != nil {
		s.has.asked = s.has.sent
	}
	return err
}
