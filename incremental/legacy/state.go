package legacy

import (
	"context"
	"encoding/json"
	"errors"
	"path/filepath"
	"time"

	"zodbrepl/filestorage"
	"zodbrepl/internal/sys/nodename"
)

// state is the file Data.fs.zodbrepl. It has the format number of today's, and other members.
type state struct {
	Format     int      `json:"format"`
	Node       *string  `json:"node"`  // only today's has it
	Epoch      *int     `json:"epoch"` // only this has it
	Lineage    string   `json:"lineage"`
	Role       string   `json:"role"`
	Promotions branch   `json:"promotions"`
	Source     string   `json:"source"`
	Applied    applied  `json:"applied"`
	Next       *applied `json:"next"`
	Offer      branch   `json:"offer"` // of a handover that it may have taken
	Condition  struct {
		Name    string    `json:"name"`
		Message string    `json:"message"`
		Next    string    `json:"next"`
		Since   time.Time `json:"since"`
	} `json:"condition"`
	Promotion *report `json:"promotion"`
	Rejoin    *struct {
		Time    time.Time `json:"time"`
		Common  place     `json:"common"`
		Saved   string    `json:"saved"`
		Epoch   int       `json:"epoch"`
		Pending bool      `json:"pending"`
	} `json:"rejoin"`
}

type applied struct {
	place
	Tail  json.RawMessage `json:"tail"` // its hash is "" before the first increment
	Time  time.Time       `json:"time"`
	Whole bool            `json:"whole"`
}

// report is what a promotion has recorded.
type report struct {
	Time      time.Time `json:"time"`
	Host      string    `json:"host"`
	Handover  bool      `json:"handover"`
	Unapplied int       `json:"unapplied"`
	Missing   []struct {
		Increment    string            `json:"increment"`
		LastTID      filestorage.TID   `json:"last_tid"`
		Transactions int64             `json:"transactions"`
		TIDs         []filestorage.TID `json:"tids"`
		Why          string            `json:"why"`
	} `json:"missing"`
	Newest *struct {
		Increment string          `json:"increment"`
		LastTID   filestorage.TID `json:"last_tid"`
		Created   time.Time       `json:"created"`
		Age       float64         `json:"age"`
	} `json:"newest"`
}

// object is a JSON object in today's format.
type object = map[string]any

// State returns a state of the first release in today's format, and nil for any other document. data is the path of
// its Data.fs. Such a state has no host and path, and the id is the same at each call. What is applied is named by a
// history.Locator, unless that is a promotion.
func State(ctx context.Context, doc []byte, data string) ([]byte, error) {
	var s state
	if err := json.Unmarshal(doc, &s); s.Format != 1 || s.Epoch == nil || s.Node != nil {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	host, herr := nodename.Get(ctx)
	data, err := filepath.Abs(data)
	if err := errors.Join(herr, err, s.Promotions.validate(max(*s.Epoch, 1))); err != nil {
		return nil, err
	}
	c := s.Condition
	today := object{"format": 1, "node": idOf(answerName(host, data)), "lineage": s.Lineage, "role": s.Role,
		"repository": s.Source,
		"condition":  object{"name": c.Name, "message": c.Message, "remedy": c.Next, "since": c.Since}}
	if s.Lineage != "" {
		today["epochs"] = s.Promotions.zeros(s.Lineage)
	}
	for key, a := range map[string]*applied{"applied": &s.Applied, "applying": s.Next} {
		if a != nil && a.Position > 0 {
			if today[key], err = s.applied(*a); err != nil {
				return nil, err
			}
		}
	}
	if s.Role == rolePromoted {
		if len(s.Promotions) == 0 || s.Promotions[len(s.Promotions)-1].place != s.Applied.place {
			return nil, errors.New("it is promoted, but not where its last promotion says")
		}
		today["node"] = s.Promotions.node(s.Lineage)
	} else if s.Offer.epoch() > s.Promotions.epoch() && s.Offer[len(s.Offer)-1].place == s.Applied.place {
		today["promoting"] = object{"promotion_id": s.Offer.node(s.Lineage), "wanted_epoch": s.Offer.epoch(),
			"taking": true}
	}
	if s.Promotion != nil {
		today["promotion_report"] = s.Promotion.today(s.Applied.place)
	}
	if r := s.Rejoin; r != nil {
		today["rejoin"] = object{"rejoined_at": r.Time, "saved_path": r.Saved, "epoch_before": r.Epoch,
			"common": object{"position": r.Common.Position, "last_tid": r.Common.LastTID}, "unfinished": r.Pending}
	}
	return json.Marshal(today)
}

func (s state) applied(a applied) (object, error) {
	var tail proof
	err := json.Unmarshal(a.Tail, &tail)
	return object{"entry": s.Promotions.entryAt(s.Lineage, a.place), "position": a.Position, "last_tid": a.LastTID,
		"end_hash": tail.SHA256, "stamp": a.Stamp, "applied_at": a.Time, "whole": a.Whole}, err
}

func (r *report) today(at place) object {
	var missing []object
	for _, m := range r.Missing {
		missing = append(missing, object{"increment": m.Increment, "last_tid": m.LastTID,
			"transaction_count": m.Transactions, "tids": m.TIDs, "problem": m.Why})
	}
	today := object{"promoted_at": r.Time, "host": r.Host, "position": at.Position, "last_tid": at.LastTID,
		"handover": r.Handover, "unapplied_count": r.Unapplied, "missing": missing}
	if n := r.Newest; n != nil {
		today["last_known"] = object{"increment": n.Increment, "last_tid": n.LastTID, "created_at": n.Created,
			"age_at_promotion_seconds": n.Age}
	}
	return today
}
