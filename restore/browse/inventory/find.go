package inventory

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/incremental/catalog/branch"
	"zodbrepl/internal/fault"
	"zodbrepl/restore/browse"
	"zodbrepl/restore/browse/content"
	"zodbrepl/restore/browse/graph"
)

// Matches is the result of Find.
type Matches struct {
	browse.Answer
	// Items are the current ones by path with the tools last, and then the deleted ones, the last deletion first.
	// The undone ones follow, the last rollback first.
	Items []Match `json:"matches"`
	// Since is the transaction before which no deletion is known; 0: all that were asked for are.
	Since filestorage.TID `json:"known_since_tid,omitzero"`
}

// Match is an item that Find has found, in its last state.
type Match struct {
	browse.Item
	browse.Origin
	Where    string `json:"matched_in"`          // InUID, InID, InTitle or InFileName
	FileName string `json:"file_name,omitempty"` // for InFileName
	// LastTID is the last recovery point that has the item.
	LastTID   filestorage.TID `json:"last_tid"`
	IsDeleted bool            `json:"is_deleted"`
	// Removal is nil also if no backup has that transaction.
	Removal *browse.Change `json:"removed_by,omitempty"`
	// Folder is the folder with which it was deleted; "": there is none.
	Folder string `json:"removed_with,omitempty"`
	// UndoneBy is the rollback that has undone the item, or the name that matches; IsDeleted is true then.
	UndoneBy *branch.Rollback `json:"undone_by,omitempty"`
	// Command gets the item. The caller sets it.
	Command string `json:"command"`
	browse.Restoration

	// HadPath reports that its path, which has the last names of its folders, led to it at LastTID.
	HadPath bool `json:"-"`
	// HasParent reports that it is known to refer to its container.
	HasParent bool `json:"-"`
	// File is the field that is wanted, nil if that is the whole item. Its Field is "" if a dump selects it by itself.
	File *browse.ItemFile `json:"-"`

	wasMoved bool // out of the folder that was asked for, and deleted there
	uid      string
	identity graph.Identity // zero if the request has no backups
}

// maxMatches is how many current items Find lists, and how many deleted ones. It is a variable for tests.
var maxMatches = 10_000

// Find lists the items at or below the object of the request that have each word of a text in their id, their title
// or the name of one file, or the text as their UID. It finds the deleted ones as Removed does, but also those that
// went with their folder. Last, it finds those that only the transactions have which a rollback has undone.
//
// After each file it calls each with the matches of that file.
func Find(ctx context.Context, r browse.Request, q Query, each func(*browse.Answer, []Match) error) (
	m Matches, err error) {
	s := newFinder(r, &m.Answer, q, each)
	s.undone = &undoneSearch{request: r, history: s}
	err = s.run(ctx)
	m.Since = s.end(ctx)
	if err == nil && ctx.Err() == nil {
		err = s.undone.run(ctx)
	}

	m.Items = s.reported
	for _, item := range m.Items {
		if item.wasMoved {
			m.Warn("%s was only moved then, and deleted later; find without a path lists its last state",
				graph.Typable(item.Path))
		}
	}
	if err == nil && m.Items == nil && !s.isZope {
		m.Warn("without Zope, the items are the objects in mappings, BTrees and public attributes; " +
			"objects in lists, and plain values, are not searched")
	}
	return m, err
}

type finder struct {
	*removalWalk
	query            Query
	report           func(*browse.Answer, []Match) error
	candidates       candidates
	current, deleted matchList
	reported         []Match

	undone *undoneSearch // nil in the search of an undone state

	// The search of an undone state has its rollback, and the UIDs that the site has at the moment of the request.
	rollback *branch.Rollback
	present  *presentUIDs
}

func newFinder(r browse.Request, a *browse.Answer, q Query, report func(*browse.Answer, []Match) error) *finder {
	s := &finder{query: q, report: report}
	s.removalWalk = newRemovalWalk(r, a, s)
	return s
}

// matchList has the matches of one kind in the file that is being read.
type matchList struct {
	items   map[filestorage.OID]Match
	earlier int // how many the files before had
	isFull  bool
}

// take returns the matches, and prepares the list for the next file.
func (l *matchList) take(order func(a, b Match) int) []Match {
	all := slices.SortedFunc(maps.Values(l.items), order)
	l.earlier += len(all)
	l.items = nil
	return all
}

func (s *finder) see(ctx context.Context, item sighting) {
	if item.isPresent && item.OID == s.Answer.OID && s.Answer.Removal != nil {
		s.Answer.Warn("%s was moved and still exists; find without a path lists all of its items",
			graph.Typable(s.Answer.Name()))
	}
	if !item.isNew || !item.isLatest {
		return
	}

	delete(s.deleted.items, item.OID) // that was an earlier state
	_, isBack := s.uids.holder(item.state.UID())
	switch {
	case item.departure != nil && isBack: // it was imported or restored, and is among the current items
	case item.departure != nil && !s.isBeforePeriod(item.departure):
		s.add(ctx, &s.deleted, item)
	case s.round == 1 && item.view.End() == s.file.End(): // a Map has no member whose key is not a name
		s.add(ctx, &s.current, item)
	}
}

func (s *finder) endFile(ctx context.Context) (more bool, err error) {
	if s.round == 1 && s.undone != nil {
		s.undone.fulls = s.file.Fulls
	}
	if s.round == 1 {
		unread := s.addCurrent(ctx)
		s.candidates = candidates{}
		s.noteLimit(s.current, fmt.Sprintf("current items are listed; up to %d more may match", unread+1))
	}
	s.noteLimit(s.deleted, "deleted items are listed")

	deleted := s.deleted.take(lastDeletionFirst)
	if s.undone != nil {
		s.undone.mark(ctx, deleted)
	}
	return !s.deleted.isFull, s.publish(slices.Concat(s.current.take(toolsLast), deleted))
}

// publish passes matches to the caller, and adds them to the result.
func (s *finder) publish(found []Match) (err error) {
	if len(found) > 0 {
		err = s.report(s.Answer, found)
	}
	s.reported = append(s.reported, found...)
	return err
}

// noteLimit says if a list has left out a match.
func (s *finder) noteLimit(l matchList, which string) {
	if l.isFull {
		s.Answer.AddProblem("", fault.New(nil, "only %d of the %s", maxMatches, which).
			Remedy("give a longer text, or the path of a folder after it"))
	}
}

func toolsLast(a, b Match) int {
	switch {
	case a.IsTool == b.IsTool:
		return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.OID, b.OID))
	case a.IsTool:
		return 1
	}
	return -1
}

func lastDeletionFirst(a, b Match) int {
	return cmp.Or(cmp.Compare(b.LastTID, a.LastTID), toolsLast(a, b))
}

// add puts an item into a list if it matches.
func (s *finder) add(ctx context.Context, l *matchList, item sighting) {
	if item.state.Class() == graph.MountPoint && item.departure == nil {
		s.Answer.Warn("%s is a mount point: its objects are in another database", graph.Typable(item.Path))
	}
	if l.isFull || item.Path == "/" {
		return
	}
	where, file, err := s.query.match(ctx, item, s.isZope)
	s.Answer.AddProblem(item.Path, err)
	if where == "" {
		return
	}

	if l.earlier+len(l.items) == maxMatches {
		l.isFull = true
		return
	}

	m := s.describe(ctx, item, where, file)
	if ctx.Err() != nil { // it may not have been read
		return
	}
	if l.items == nil {
		l.items = map[filestorage.OID]Match{}
	}
	l.items[item.OID] = m
}

// describe returns the row of an item. file is the one whose name has matched, or nil.
func (s *finder) describe(ctx context.Context, item sighting, where string, file *content.File) Match {
	last, _, err := item.view.Last()
	s.Answer.AddProblem(item.Path, err)
	m := Match{Item: item.Item, Origin: s.OriginOf(s.file), Where: where, LastTID: last.TID,
		HasParent: browse.HasParent(item.state), uid: item.state.UID()}
	if s.HasBackups() {
		m.identity = item.view.Identity(item.state)
	}
	translated := graph.InLanguage(ctx, item.view, s.query.uid, m.Path, m.OID)
	if translated != nil && strings.HasPrefix(translated.Path, strings.TrimSuffix(s.Answer.Path, "/")+"/") {
		m.Path = translated.Path
	}
	m.HadPath = m.Path != "" && item.view.Leads(ctx, graph.Typable(m.Path), m.OID)
	if file != nil {
		m.FileName = file.Name
	}

	if d := item.departure; d != nil {
		m.IsDeleted = true
		m.wasMoved = s.wasMovedOut(d)
		if d.removal != nil {
			m.Removal = new(s.Answer.ChangeOf(*d.removal))
		}
		if !item.hasLeft() {
			m.Folder = d.Path
		}
		m.ScriptName = s.scriptName(ctx, item)
	}
	if s.rollback != nil {
		s.markUndone(ctx, &m, item)
	}

	c := s.Answer.ReadItem(ctx, item.view, &m.Item, s.isZope, content.Brief)
	m.DropPartialSize()
	if c != nil {
		m.File = wantedFile(m, c, file, s.hasMembers(ctx, item, c))
	}
	return m
}

func (s *finder) hasMembers(ctx context.Context, item sighting, c *content.Item) bool {
	if !c.IsContainer() {
		return false
	}
	for range item.view.Members(ctx, item.OID, s.isZope) {
		return true
	}
	return false
}

// wantedFile returns the file whose name has matched, or else the main file of an item. It returns nil for a deleted
// page or folder, which is more than its text.
func wantedFile(m Match, c *content.Item, matched *content.File, hasMembers bool) *browse.ItemFile {
	file := matched
	if file == nil && c.HasMainFile() {
		file = &c.Files[0]
	}
	if file == nil {
		return nil
	}
	isUpload := file.Field == "file" || m.Type == "File" || m.Type == "Image"
	if m.IsDeleted && matched == nil && (hasMembers || isPloneContent(c.Value) && !isUpload) {
		return nil
	}

	isMain := c.HasMainFile() && file.Field == c.Files[0].Field
	wanted := &browse.ItemFile{Name: browse.NewItemFile(m.Item, *file, isMain).Name}
	if len(c.AllFiles()) > 1 || hasMembers {
		wanted.Field = file.Field
	}
	return wanted
}
