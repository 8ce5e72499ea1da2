package main

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/urfave/cli/v2"

	"zodbrepl/cmd/zodbrepl/internal/app"
	"zodbrepl/cmd/zodbrepl/internal/datafs"
	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/cmd/zodbrepl/internal/ui"
	"zodbrepl/filestorage"
	"zodbrepl/filestorage/moment"
	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/node"
	"zodbrepl/transport"
)

func waitCommand() *app.Command {
	return &app.Command{
		Name:  "wait",
		Usage: "wait until standbys have a transaction",
		Text: `Exits with code 0 as soon as the standbys have stored the transaction
durably. Each standby writes its status into the repository, at most once a
second. A script can use this to confirm that a deployment is replicated.
Without backup --live this takes until the next backup is shipped and
applied. A standby that has the transactions of another master does not
count, however new they are.

For a configured database (--storage), it waits for the last transaction of
its Data.fs, and counts the standbys of its repository and its targets.`,
		Example:    "zodbrepl wait --from /mnt/zodb --data /srv/zeo/Data.fs --standbys 2",
		Codes:      []int{6},
		Usual:      "from data tid standbys timeout",
		SelectedBy: "data",
		Options:    func() app.Options { return &waitOptions{} },
		Run:        app.Each(runWait),
	}
}

type waitOptions struct {
	app.Common
	tid      string
	standbys int
	timeout  time.Duration
	targets  []string // their standbys count too
}

func (o *waitOptions) Flags() []cli.Flag {
	return o.WithPlace(
		app.Needed{StringFlag: app.TextFlag(&o.From, "from", "", "the `REPOSITORY` that the standbys follow")},
		app.TextFlag(&o.tid, "tid", "", "the `TID` to wait for, as zodbrepl or ZODB prints it"),
		app.TextFlag(&o.Data, "data f", "", "instead of --tid: wait for the last transaction that `DATA.FS` has now"),
		app.IntFlag(&o.standbys, "standbys", 1, "the number of standbys to wait for"),
		app.TimeFlag(&o.timeout, "timeout", time.Minute, "fail after `TIME`"),
		o.JSONFlag(), o.StorageFlag(), o.ConfigFlag(),
	)
}

func (o *waitOptions) Complete(line app.CommandLine) error {
	if o.From != "" && cmp.Or(o.tid, o.Data) != "" && !line.HasStorage() {
		o.IgnoreDatabase()
		return nil
	}
	var given []app.GivenOption
	if o.Given["from"] {
		given = append(given, app.GivenOption{Name: "repository", Values: []string{o.From}})
	}
	if o.Given["data"] {
		given = append(given, app.GivenOption{Name: "data", Values: []string{o.Data}})
	}
	db, err := o.ResolveDatabase(given...)
	if err != nil {
		return err
	}
	if o.ConnectAs(db); !o.Given["tid"] {
		o.Data = db.Data
	}
	if o.Given["from"] {
		return nil
	}
	if o.From, o.targets = db.Repository, site.Texts(db.DB.Targets); db.Data == "" {
		return nil
	}
	st, err := db.DB.Site.State(db.Data)
	if err == nil && (st.Role == node.Standby || o.From == "") { // a standby writes nothing into its own repository
		var standby site.Database
		if standby, err = db.DB.For(site.Follows); standby.From.Name != "" {
			o.From, o.targets = standby.From.String(), nil
		}
	}
	return err
}

// waitDocument is the result of wait in JSON.
type waitDocument struct {
	TID      filestorage.TID            `json:"last_tid"`
	Standbys []repository.StandbyStatus `json:"standbys"` // that have it
}

func runWait(ctx context.Context, o *waitOptions, out *ui.Console) error {
	var places []backend.Place
	for _, where := range append([]string{o.From}, o.targets...) {
		place, err := o.Open(where, out.Logger())
		if err != nil {
			return err
		}
		defer place.Close()
		places = append(places, place)
	}
	var err error
	doc := waitDocument{}
	switch tid, data := o.tid, o.Data; {
	case (tid == "") == (data == ""):
		return fault.New(fault.Usage, "wait: give either --tid or --data")
	case tid != "":
		doc.TID, err = parseWaitedTID(tid)
	default:
		doc.TID, err = datafs.LastTID(ctx, data)
	}
	if err != nil {
		return err
	}
	doc.Standbys, err = transport.Wait(ctx, transport.WaitOptions{Places: places, TID: doc.TID,
		Data: o.Data, Standbys: o.standbys, Timeout: o.timeout})
	if err != nil {
		return err
	}
	return out.Report(doc, func(w io.Writer) {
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
