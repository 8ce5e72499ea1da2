package legacy

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"path"
	"time"

	"zodbrepl/incremental/backend"
	"zodbrepl/internal/fault"
)

// The names of the notices: the small files of a repository that tell who the master is.
const (
	fenceName    = "zodbrepl.fence"
	answerExt    = ".standby"
	offeredExt   = ".handover"
	takenExt     = ".handover-taken"
	withdrawnExt = ".handover-withdrawn"

	maxNotice = 1 << 20
)

// fence records the highest epoch that was seen. Nobody writes an earlier one.
type fence struct {
	Lineage string    `json:"lineage"`
	Epoch   int       `json:"epoch"`
	Where   string    `json:"where"`
	Seen    time.Time `json:"seen"`
	// Promotion began the epoch. Only the repository of the promoted node has it.
	Promotion *promotion `json:"promotion,omitempty"`
}

// offer is a handover after an increment. The successor took it, or the master withdrew it, by renaming its file.
type offer struct {
	Lineage    string    `json:"lineage"`
	Epoch      int       `json:"epoch"`      // of the successor
	Promotions branch    `json:"promotions"` // the last is the successor's
	Successor  string    `json:"successor"`  // the name of its answer
	Stamp      stamp     `json:"stamp"`
	Host       string    `json:"host"`
	Data       string    `json:"data"`
	Place      string    `json:"place"`
	Created    time.Time `json:"created"`

	isTaken bool
}

// notices are those of a repository.
type notices struct {
	fence   fence
	offers  []offer
	answers []answer
}

// highest returns the highest epoch of a lineage that the fence or an answer shows.
func (n notices) highest(lineage string) (seen fence) {
	if n.fence.Lineage == lineage {
		seen = n.fence
	}
	for _, a := range n.answers {
		if a.Lineage == lineage && a.Epoch > seen.Epoch {
			seen = fence{Epoch: a.Epoch, Seen: a.Updated}
		}
	}
	return seen
}

// IsNotice reports whether a file of a repository is a fence, an offer that counts, or an answer.
func IsNotice(name string) bool {
	switch ext := path.Ext(name); ext {
	case offeredExt, takenExt:
		_, ok := stampOf(name, ext)
		return ok
	case answerExt:
		return true
	}
	return name == fenceName
}

// readNotices reads the notices among the names. An answer that cannot be read decides nothing, as in that release;
// a fence or an offer is an error.
func readNotices(ctx context.Context, src backend.Source, names []string) (n notices, err error) {
	for _, name := range names {
		switch {
		case !IsNotice(name):
		case name == fenceName:
			err = readNotice(ctx, src, name, &n.fence)
		case path.Ext(name) == answerExt:
			var a answer
			if err = readNotice(ctx, src, name, &a); err == nil {
				n.answers = append(n.answers, a)
			} else if errors.Is(err, fault.Corrupt) {
				err = nil
			}
		default:
			o := offer{isTaken: path.Ext(name) == takenExt}
			if err = readNotice(ctx, src, name, &o); err == nil {
				err = notANotice(src, name, o.Promotions.validate(max(o.Epoch, 2)))
				n.offers = append(n.offers, o)
			}
		}
		if errors.Is(err, fs.ErrNotExist) { // an offer was decided since the listing
			err = fault.New(fault.Busy, "%s/%s was renamed while the repository was read", src, name).
				Remedy("run the command again")
		}
		if err != nil {
			return notices{}, err
		}
	}
	return n, nil
}

func readNotice(ctx context.Context, src backend.Source, name string, into any) error {
	doc, err := backend.ReadSmall(ctx, src, name, maxNotice)
	if err != nil {
		return err
	}
	return notANotice(src, name, json.Unmarshal(doc, into))
}

func notANotice(src backend.Source, name string, err error) error {
	if err == nil {
		return nil
	}
	return fault.New(fault.Corrupt, "%s/%s is damaged, and may say that another host was promoted", src, name).
		Because(err).Remedy("restore the file from another copy of the repository\n" +
		"if you are sure that no other host was promoted, move the file to another directory")
}

// MayBeOvertaken reports whether the fence of a repository shows a later epoch, or cannot be read. Then only a listing
// of the log shows its end.
func MayBeOvertaken(ctx context.Context, src backend.Source, epoch int) bool {
	var there fence
	err := readNotice(ctx, src, fenceName, &there)
	return !errors.Is(err, fs.ErrNotExist) && (err != nil || there.Epoch > epoch)
}
