package main

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/moment"
	"zodbrepl/internal/plain"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

func waitCommand() *command {
	return &command{
		name:  "wait",
		usage: "wait until standbys have a transaction",
		text: `Exits with code 0 as soon as the standbys have stored the transaction
durably. Each standby writes its status into the repository, at most once a
second. A script can use this to confirm that a deployment is replicated.
Without backup --live this takes until the next backup is shipped and
applied. A standby that has the transactions of another master does not
count, however new they are.

For a configured database (--storage), it waits for the last transaction of
its Data.fs, and counts the standbys of its repository and its targets.`,
		example:    "zodbrepl wait --from /mnt/zodb --data /srv/zeo/Data.fs --standbys 2",
		codes:      []int{6},
		usual:      "from data tid standbys timeout",
		selectedBy: "data",
		options:    func() options { return &waitOptions{} },
		run:        each(runWait),
	}
}

type waitOptions struct {
	common
	tid      string
	standbys int
	timeout  time.Duration
	targets  []string // their standbys count too
}

func (o *waitOptions) flags() []cli.Flag {
	return o.withPlace(
		needed{textFlag(&o.from, "from", "", "the `REPOSITORY` that the standbys follow")},
		textFlag(&o.tid, "tid", "", "the `TID` to wait for, as zodbrepl or ZODB prints it"),
		textFlag(&o.data, "data f", "", "instead of --tid: wait for the last transaction that `DATA.FS` has now"),
		intFlag(&o.standbys, "standbys", 1, "the number of standbys to wait for"),
		timeFlag(&o.timeout, "timeout", time.Minute, "fail after `TIME`"),
		o.jsonFlag(), o.storageFlag(), o.configFlag(),
	)
}

func (o *waitOptions) complete(line commandLine) error {
	if o.from != "" && cmp.Or(o.tid, o.data) != "" && !line.hasStorage() {
		o.ignoreDatabase()
		return nil
	}
	var given []givenOption
	if o.given["from"] {
		given = append(given, givenOption{"repository", []string{o.from}})
	}
	if o.given["data"] {
		given = append(given, givenOption{"data", []string{o.data}})
	}
	db, err := o.resolveDatabase(given...)
	if err != nil {
		return err
	}
	if o.connectAs(db); !o.given["tid"] {
		o.data = db.data
	}
	if o.given["from"] {
		return nil
	}
	if o.from, o.targets = db.repository, db.targets; db.data == "" {
		return nil
	}
	st, _, err := node.ReadState(db.data)
	if err == nil && (st.Role == node.Standby || o.from == "") { // a standby writes nothing into its own repository
		var watch *watchOptions
		if watch, err = resolve[*watchOptions](watchCommand(), &db.common); watch.from != "" {
			o.from, o.targets = watch.from, nil
		}
	}
	return err
}

// waitDocument is the result of wait in JSON.
type waitDocument struct {
	TID      filestorage.TID            `json:"last_tid"`
	Standbys []repository.StandbyStatus `json:"standbys"` // that have it
}

func runWait(ctx context.Context, o *waitOptions, out *console) error {
	var places []backend.Place
	for _, where := range append([]string{o.from}, o.targets...) {
		place, err := o.open(where, out.logger())
		if err != nil {
			return err
		}
		defer place.Close()
		places = append(places, place)
	}
	var err error
	doc := waitDocument{}
	switch tid, data := o.tid, o.data; {
	case (tid == "") == (data == ""):
		return fault.New(fault.Usage, "wait: give either --tid or --data")
	case tid != "":
		doc.TID, err = parseWaitedTID(tid)
	default:
		doc.TID, err = lastOf(ctx, data)
	}
	if err != nil {
		return err
	}
	doc.Standbys, err = transport.Wait(ctx, transport.WaitOptions{Places: places, TID: doc.TID,
		Data: o.data, Standbys: o.standbys, Timeout: o.timeout})
	if err != nil {
		return err
	}
	return out.report(doc, func(w io.Writer) {
		for _, s := range doc.Standbys {
			plain.Fprintf(w, "%s has transaction %s\n", s.Host, doc.TID)
		}
	})
}

func parseWaitedTID(text string) (filestorage.TID, error) {
	tid, err := filestorage.ParseTID(text)
	if err == nil {
		return tid, nil
	}
	switch tid, other := moment.ParseTID(text); {
	case other == nil:
		return tid, nil
	case fault.Next(other) != "":
		return 0, other
	}
	return 0, fault.New(fault.Usage, "wait").Because(err).Remedy("zodbrepl inspect shows the tids of a Data.fs")
}

func lastOf(ctx context.Context, path string) (filestorage.TID, error) {
	f, closer, err := filestorage.Open(path)
	if err != nil {
		return 0, err
	}
	defer closer.Close()
	ext, err := f.LastCommit(ctx)
	if err != nil {
		return 0, err
	}
	t, _, err := f.LastBefore(ext.End)
	return t.TID, err
}
