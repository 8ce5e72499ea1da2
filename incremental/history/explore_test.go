package history

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// The protocol is explored as a graph of states. A state is what is durable: the logs, and each node's state and
// Data.fs; and for each node the step that it has decided on. A transition is one of: a node reads a log, asks the
// judge and decides on a step; it does the step; it dies (and forgets the step); a transaction is committed. A log
// that is read may be unreachable at that moment. So all commands of all nodes are interleaved in every way, and
// every command may die between any two steps: after each step a node is free to do anything.
//
// The judge is the real one. The steps are those of Step, over entries that are numbers.

// mEntry is an entry of the model. Its index in model.entries stands for its hash.
type mEntry struct {
	epoch, number uint8
	prev          int16 // -1 for none
	kind          Kind
	node          uint8
	promo         uint8 // of a promotion; of an offer its successor
	drained       bool
}

// mNode is what a node has on disk, and the step that it has decided on.
type mNode struct {
	role             Role
	at               int16
	promo, target    uint8 // the promotion under way
	taking, offering bool
	zero             int16 // the promoted entry that the state holds, -1 for none
	extra            bool  // a transaction is committed and not backed up

	act   Step
	arg   int16
	place uint8
	own   bool // the act is a write of the node's own state only
}

// mState is a state. The logs are sorted by epoch and number; -1 ends them.
type mState struct {
	logs    [2][maxLog]int16
	nodes   [3]mNode
	commits uint8
	promos  uint8
	offers  uint8
}

const maxLog = 16

// scope bounds an exploration.
type scope struct {
	name                    string
	nodes, logs             int
	commits, promos, offers uint8
	limit                   int  // of states, 0 for none
	fulls                   bool // every increment is a full
}

// model is one exploration.
type model struct {
	scope
	judge   func(Question, View) Verdict
	entries []mEntry
	index   map[mEntry]int16
	seen    map[[2]uint64]bool
	settled map[[2]uint64]bool
	queue   []mState
	seeds   [2]maphash.Seed
	edges   int
	found   string // the first violation
	rules   map[Rule]int
	lines   map[int16]Line
	sights  map[sightKey]Sight
	yields  bool                 // a person has decided that the node gives up its promotion
	settles bool                 // a site is being put in order: promotions have other ids
	parents map[[2]uint64]mState // of each state; nil when nobody asks
	now     mState               // the state whose moves are made
}

func newModel(s scope, judge func(Question, View) Verdict) *model {
	m := &model{scope: s, judge: judge, index: map[mEntry]int16{}, seen: map[[2]uint64]bool{},
		settled: map[[2]uint64]bool{}, rules: map[Rule]int{}, lines: map[int16]Line{},
		sights: map[sightKey]Sight{}, seeds: [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}}
	begin := m.entry(mEntry{epoch: 1, prev: -1, kind: Begin})
	var st mState
	for i := range st.logs {
		for j := range st.logs[i] {
			st.logs[i][j] = -1
		}
		st.logs[i][0] = begin
	}
	for i := range st.nodes {
		st.nodes[i] = mNode{role: Standby, at: begin, zero: -1}
	}
	st.nodes[0].role = Master
	m.push(st)
	return m
}

func (m *model) entry(e mEntry) int16 {
	if i, ok := m.index[e]; ok {
		return i
	}
	i := int16(len(m.entries))
	m.entries = append(m.entries, e)
	m.index[e] = i
	return i
}

func (m *model) ref(i int16) Ref {
	if i < 0 {
		return Ref{}
	}
	e := m.entries[i]
	return Ref{Name{int(e.epoch), int64(e.number)}, Hash{byte(i), byte(i >> 8), 1}}
}

func indexOf(r Ref) int16 { return int16(r.SHA256[0]) | int16(r.SHA256[1])<<8 }

func promoID(p uint8) string {
	if p == 0 {
		return ""
	}
	return fmt.Sprint("p", p)
}

func hostName(i uint8) string { return string(rune('a' + i)) }

// own and source are the logs that a node backs up into, and that it follows: with two logs, a has one of its own, and
// the others have the one that a ships to.
func (m *model) own(i int) int {
	if m.logs == 1 || i == 0 {
		return 0
	}
	return 1
}

// key hashes a state.
func (m *model) key(st *mState) [2]uint64 {
	var b []byte
	for i := range m.logs {
		for _, e := range st.logs[i] {
			if e < 0 {
				break
			}
			b = append(b, byte(e), byte(e>>8))
		}
		b = append(b, 0xff, 0xff)
	}
	for i := range m.nodes {
		n := &st.nodes[i]
		flags := byte(n.role)
		for bit, set := range []bool{n.taking, n.offering, n.extra, n.own} {
			if set {
				flags |= 1 << (bit + 3)
			}
		}
		b = append(b, flags, byte(n.at), byte(n.at>>8), n.promo, n.target, byte(n.zero), byte(n.zero>>8), byte(n.act),
			byte(n.arg), byte(n.arg>>8), n.place)
	}
	b = append(b, st.commits, st.promos, st.offers)
	return [2]uint64{maphash.Bytes(m.seeds[0], b), maphash.Bytes(m.seeds[1], b)}
}

func (m *model) push(st mState) {
	m.edges++
	if k := m.key(&st); !m.seen[k] {
		m.seen[k] = true
		if m.parents != nil {
			m.parents[k] = m.now
		}
		m.queue = append(m.queue, st)
	}
}

func (m *model) fail(format string, args ...any) {
	if m.found == "" {
		m.found = fmt.Sprintf(format, args...)
	}
}

// run explores until everything was seen, something was found, or the limit is reached.
func (m *model) run() (complete bool) {
	for len(m.queue) > 0 && m.found == "" {
		if m.limit > 0 && len(m.seen) > m.limit {
			return false
		}
		st := m.queue[0]
		m.queue = m.queue[1:]
		m.now = st
		m.check(&st)
		m.settle(st)
		for i := range m.nodes {
			m.moves(st, i)
		}
	}
	return true
}

// list returns the entries of a log.
func (st *mState) list(log int) []int16 {
	l := st.logs[log][:]
	return l[:slices.Index(l, -1)]
}

// find returns the entry of a name in a log, -1 for none.
func (m *model) find(st *mState, log int, n Name) int16 {
	for _, i := range st.list(log) {
		if e := &m.entries[i]; int(e.epoch) == n.Epoch && int64(e.number) == n.Number {
			return i
		}
	}
	return -1
}

// create is the exclusive creation of a name: it changes nothing when the name exists.
func (m *model) create(st *mState, log int, i int16) {
	if m.find(st, log, m.ref(i).Name) >= 0 {
		return
	}
	l := append(slices.Clone(st.list(log)), i)
	slices.SortFunc(l, func(a, b int16) int { return m.ref(a).Compare(m.ref(b).Name) })
	if len(l) == maxLog {
		panic("a log of the model is too small")
	}
	copy(st.logs[log][:], l)
}

// line returns the timeline that led to an entry.
func (m *model) line(at int16) Line {
	if l, ok := m.lines[at]; ok {
		return l
	}
	l := Line{At: m.ref(at)}
	for i := at; i >= 0; i = m.entries[i].prev {
		if e := m.entries[i]; e.number == 0 {
			l.Turns = append(l.Turns, Turn{m.ref(i), m.ref(e.prev), promoID(e.promo)})
		}
	}
	slices.Reverse(l.Turns)
	m.lines[at] = l
	return l
}

// leads reports whether one entry is the other, or before it on its timeline.
func (m *model) leads(a, b int16) bool {
	for ; b >= 0; b = m.entries[b].prev {
		if a == b {
			return true
		}
	}
	return false
}

// sightKey is all that a sight depends on.
type sightKey struct {
	log     int
	entries [maxLog]int16
	at      int16
}

// sight is what Log.Sight reads.
func (m *model) sight(st *mState, log int, l Line) Sight {
	k := sightKey{log, st.logs[log], indexOf(l.At)}
	if l.At == (Ref{}) {
		k.at = -1
	}
	s, ok := m.sights[k]
	if !ok {
		s = m.look(st, log, l)
		m.sights[k] = s
	}
	return s
}

func (m *model) look(st *mState, log int, l Line) Sight {
	s := Sight{Place: []string{"T", "A"}[log], Known: true, Lineage: "L"}
	if m.logs == 2 {
		s.Place = []string{"A", "T"}[log]
	}
	list := st.list(log)
	for k, i := range list {
		e := m.entries[i]
		if k+1 < len(list) && m.entries[list[k+1]].epoch == e.epoch {
			continue
		}
		ep := Epoch{Head: m.ref(i), Before: m.ref(e.prev), Kind: e.kind, Host: hostName(e.node),
			Path: "/d", Node: hostName(e.node)}
		if e.kind.Closes() {
			ep.Closer = promoID(e.promo)
		}
		if e.kind == Offered {
			ep.Offer = Offer{Successor: hostName(e.promo), Acceptance: "ok"}
		}
		if z := m.find(st, log, ep.Head.Zero()); z >= 0 {
			ep.Zero, ep.Fork, ep.Promotion = m.ref(z), m.ref(m.entries[z].prev), promoID(m.entries[z].promo)
		}
		s.Epochs = append(s.Epochs, ep)
	}
	if len(s.Epochs) == 0 {
		return s
	}
	if at := l.Anchor(s.newest().Head.Epoch); at != (Ref{}) {
		switch i := m.find(st, log, at.Name); {
		case i < 0:
			s.Here = Absent
		case m.ref(i) == at:
			s.Here = Same
		case m.entries[i].kind.Closes():
			s.Here = Closing
		default:
			s.Here = Other
		}
		if i := m.find(st, log, at.Next()); i >= 0 {
			s.Next = m.entries[i].kind
		}
	}
	for i := indexOf(s.newest().Head); i >= 0; i = m.entries[i].prev {
		if m.entries[i].kind == Full && m.find(st, log, m.ref(i).Name) == i {
			s.Chain = m.ref(i).Name
			break
		}
	}
	return s
}

// view is what a node sees of a log. With ship the line is that of its own log.
func (m *model) view(st *mState, i int, q Question, log int, known bool) View {
	n := st.nodes[i]
	v := View{Node: Node{ID: hostName(uint8(i)), Host: hostName(uint8(i)), Path: "/d", Lineage: "L", Role: n.role,
		Line: m.line(n.at), Kind: m.entries[n.at].kind, Promotion: promoID(n.promo), Epoch: int(n.target),
		Taking: n.taking, Offering: n.offering, Acceptance: "ok"}, Yield: m.yields}
	if q == Ship {
		v.Node.Line = m.sight(st, m.own(i), Line{}).Line()
		v.Node.Kind = m.entries[indexOf(v.Node.At)].kind
	}
	if !known {
		v.Log = Sight{Place: "gone"}
		return v
	}
	v.Log = m.sight(st, log, v.Node.Line)
	if q == Ship && len(v.Log.Epochs) > 0 {
		head := v.Log.newest().Head
		own := m.own(i)
		switch j := m.find(st, own, head.Name); {
		case j < 0:
			v.Origin.Head = Absent
		case m.ref(j) == head:
			v.Origin.Head = Same
		case m.entries[j].kind.Closes():
			v.Origin.Head = Closing
		default:
			v.Origin.Head = Other
		}
		if j := m.find(st, own, head.Next()); j >= 0 {
			v.Origin.Next = m.entries[j].kind
		}
		v.Origin.Chain = m.sight(st, own, Line{}).Chain
	}
	if q == Handover {
		for j := range m.nodes {
			if s := st.nodes[j]; j != i && s.role == Standby && s.promo == 0 && m.own(j) == log {
				host := hostName(uint8(j))
				v.Successors = append(v.Successors, Successor{host, host, "ok", m.ref(s.at)})
			}
		}
	}
	return v
}

// moves adds all that a node may do next.
func (m *model) moves(st mState, i int) {
	n := st.nodes[i]
	if n.act != Stop {
		next := st
		m.do(&next, i)
		next.nodes[i].act, next.nodes[i].arg, next.nodes[i].place, next.nodes[i].own = Stop, 0, 0, false
		m.push(next)
		next = st // it dies
		next.nodes[i].act, next.nodes[i].arg, next.nodes[i].place, next.nodes[i].own = Stop, 0, 0, false
		m.push(next)
		return
	}
	if n.role == Master && !n.extra && !n.offering && st.commits < m.commits {
		next := st
		next.commits++
		next.nodes[i].extra = true
		m.push(next)
	}
	own := m.own(i)
	m.ask(st, i, Backup, own)
	m.ask(st, i, Watch, own)
	m.ask(st, i, Promote, own)
	m.ask(st, i, Rejoin, own)
	m.ask(st, i, Handover, m.other(own))
	m.withdraw(st, i, m.other(own))
	if m.logs == 2 {
		m.ask(st, i, Ship, m.other(own))
		if n.role == Master {
			m.ask(st, i, Promote, m.other(own))
		}
	}
}

func (m *model) other(log int) int {
	if m.logs == 1 {
		return log
	}
	return 1 - log
}

// ask asks the judge, with the log at hand and with the log gone, and lets the node decide on the step.
func (m *model) ask(st mState, i int, q Question, log int) {
	for _, known := range []bool{true, false} {
		next := st
		if m.decide(&next, i, q, log, known) {
			m.push(next)
		}
	}
}

// decide sets the step of a node, and reports whether there is one.
func (m *model) decide(st *mState, i int, q Question, log int, known bool) bool {
	v := m.view(st, i, q, log, known)
	d := m.judge(q, v)
	m.rules[d.Rule]++
	m.claims(st, i, q, log, v, d, known)
	n := &st.nodes[i]
	if d.Step == CutBack && n.role == Master && !v.Yield && v.Log.newest().Head.Epoch <= v.Node.At.Epoch {
		m.fail("a master is cut back though no later epoch has begun (%s)", d.Rule)
	}
	act := mNode{act: d.Step, place: uint8(log)}
	head := func(log int) int16 { l := st.list(log); return l[len(l)-1] }
	after := func(kind Kind, promo uint8) int16 { // behind the head that was seen
		h := m.entries[head(log)]
		return m.entry(mEntry{h.epoch, h.number + 1, head(log), kind, uint8(i), promo, false})
	}
	starts := func(epochs int16) bool { // a promotion needs an id in the state before anything else
		if n.promo != 0 {
			return false
		}
		act = mNode{act: CreateClosed, arg: epochs, own: true}
		return true
	}
	switch d.Step {
	case Stop:
		return false
	case CreateBegin:
		return false
	case CreateNext:
		kind := Delta
		if !n.extra {
			return false
		}
		if e := d.Entry; m.fulls || e.Number == 1 && e.Epoch > 1 {
			kind = Full
		}
		act.arg = m.entry(mEntry{uint8(d.Entry.Epoch), uint8(d.Entry.Number), n.at, kind, uint8(i), 0, false})
	case CreateClosed:
		if q == Promote || q == Watch {
			if st.promos >= m.promos && n.promo == 0 {
				return false
			}
			if !starts(int16(v.Log.newest().Head.Epoch + 1)) {
				act.arg = after(Closed, n.promo)
			}
			break
		}
		act.arg = after(Closed, m.promoOf(d.Promotion))
	case CreatePromoted:
		if d.Entry.SHA256 != (Hash{}) {
			act.arg = indexOf(d.Entry)
			break
		}
		if st.promos >= m.promos && n.promo == 0 {
			return false
		}
		if starts(int16(d.Entry.Epoch)) {
			break
		}
		if n.zero < 0 {
			drained := n.role == Standby // as it says, when the judge lets it
			act.arg = m.entry(mEntry{uint8(d.Entry.Epoch), 0, n.at, Promoted, uint8(i), n.promo, drained})
			act.own = true
			break
		}
		act.arg = n.zero
	case CreateOffer:
		if st.offers >= m.offers || n.extra {
			return false
		}
		if !n.offering {
			act.own = true
			break
		}
		own := m.judge(Backup, m.view(st, i, Backup, m.own(i), known))
		if own.Rule != MayPublish || own.Entry != d.Entry {
			return false // handover backs up and ships first
		}
		act.place = uint8(m.own(i))
		act.arg = m.entry(mEntry{uint8(d.Entry.Epoch), uint8(d.Entry.Number), n.at, Offered, uint8(i),
			d.Host[0] - 'a', false})
	case CreateTaken:
		if n.promo == 0 {
			act = mNode{act: CreateTaken, arg: int16(d.Entry.Epoch + 1), own: true}
			break
		}
		act.arg = m.entry(mEntry{uint8(d.Entry.Epoch), uint8(d.Entry.Number), n.at, Taken, uint8(i), n.promo, false})
	case CopyNext:
		act.arg = m.find(st, m.own(i), d.Entry.Name)
		if act.arg < 0 {
			return false
		}
	case CopyOutcome:
		act.arg, act.place = m.find(st, log, d.Entry.Name), uint8(m.own(i))
	case CopyPromoted:
		own := m.own(i)
		if own == log || q != Ship {
			return false
		}
		act.place = uint8(own)
		l := st.list(own)
		h := m.entries[l[len(l)-1]]
		if h.epoch >= uint8(d.Entry.Epoch) {
			return false
		}
		zero := indexOf(d.Entry)
		if act.arg = zero; !h.kind.Closes() {
			act.arg = m.entry(mEntry{h.epoch, h.number + 1, l[len(l)-1], Closed, uint8(i),
				m.entries[zero].promo, false})
		}
	case ApplyNext, ApplyFull:
		act.arg = m.find(st, log, d.Entry.Name)
		if act.arg < 0 {
			m.fail("%s: %s applies %s, which is not there", d.Rule, hostName(uint8(i)), d.Entry)
			return false
		}
	case RecordHead:
		act.arg = head(log)
	case RecordPromoted:
		if d.Rule != Blind {
			act.arg = indexOf(d.Entry)
			break
		}
		if known {
			m.fail("%s: promoted blindly, though the log can be read", hostName(uint8(i)))
		}
		if st.promos >= m.promos && n.promo == 0 {
			return false
		}
		if starts(int16(n.targetOr(d.Entry.Epoch))) {
			break
		}
		if act.arg = n.zero; n.zero < 0 {
			act.arg = m.entry(mEntry{uint8(d.Entry.Epoch), 0, n.at, Promoted, uint8(i), n.promo, false})
		}
	case RecordStandby:
		if act.arg = n.at; d.Rule == HandedOver {
			act.arg = m.entries[indexOf(d.Entry)].prev
		}
	case CutBack:
		act.arg = m.common(n.at, st, log)
	}
	act.role, act.at = n.role, n.at // only the act is taken
	n.act, n.arg, n.place, n.own = act.act, act.arg, act.place, act.own
	return true
}

func (n *mNode) targetOr(epoch int) int { return cmp.Or(int(n.target), epoch) }

// promoIDs is below every id that is drawn now.
func (m *model) promoIDs() uint8 {
	if m.settles {
		return 100
	}
	return 0
}

func (m *model) promoOf(id string) uint8 {
	for p := uint8(1); p < 200; p++ {
		if promoID(p) == id {
			return p
		}
	}
	return 0
}

// withdraw is the master's withdrawal of its offer, which the next number in the log decides.
func (m *model) withdraw(st mState, i, log int) {
	l := st.list(log)
	h := m.entries[l[len(l)-1]]
	if n := &st.nodes[i]; n.role == Master && h.kind == Offered && int(h.node) == i {
		n.act, n.place = CreateNext, uint8(log)
		n.arg = m.entry(mEntry{h.epoch, h.number + 1, l[len(l)-1], Withdrawn, uint8(i), 0, false})
		m.push(st)
	}
}

// common returns the last entry that led to at and to the head of a log.
func (m *model) common(at int16, st *mState, log int) int16 {
	l := st.list(log)
	head := l[len(l)-1]
	if m.entries[head].kind.Closes() {
		head = m.entries[head].prev
	}
	for !m.leads(at, head) {
		at = m.entries[at].prev
	}
	return at
}

// do carries the step of a node out.
func (m *model) do(st *mState, i int) {
	n := &st.nodes[i]
	log, arg := int(n.place), n.arg
	switch n.act {
	case CreateClosed:
		if n.own {
			st.promos++
			n.promo, n.target = m.promoIDs()+st.promos, uint8(arg)
			return
		}
		m.create(st, log, arg)
	case CreateTaken:
		if n.own {
			n.promo, n.target, n.taking = m.promoIDs()+10*(1+st.offers)+st.promos, uint8(arg), true
			return
		}
		m.create(st, log, arg)
	case CreatePromoted:
		if n.own {
			n.zero = arg
			return
		}
		m.create(st, log, arg)
	case CreateOffer:
		if n.own {
			n.offering = true
			return
		}
		st.offers++
		m.create(st, log, arg)
	case CreateNext, CopyNext, CopyOutcome, CopyPromoted:
		m.create(st, log, arg)
	case ApplyNext:
		if m.entries[arg].prev != n.at || n.role != Standby || n.extra {
			m.fail("%s applies %s, which does not follow what it has", hostName(uint8(i)), m.ref(arg))
		}
		n.at = arg
	case ApplyFull:
		if m.holds(arg, n.at) { // the data proves it, or the standby refuses
			n.at = arg
		}
	case RecordHead:
		if !m.leads(n.at, arg) {
			m.fail("%s takes %s for its own", hostName(uint8(i)), m.ref(arg))
		}
		for j := arg; j != n.at && j >= 0; j = m.entries[j].prev {
			if m.entries[j].kind.Increment() {
				n.extra = false
			}
		}
		n.at, n.offering = arg, m.entries[arg].kind == Offered
	case RecordPromoted:
		n.role, n.at, n.promo, n.target, n.zero, n.taking, n.offering = Master, arg, 0, 0, -1, false, false
	case RecordStandby:
		n.role, n.at, n.promo, n.target, n.zero, n.taking, n.offering = Standby, arg, 0, 0, -1, false, false
	case CutBack:
		n.role, n.at, n.promo, n.target, n.zero, n.taking, n.offering = Standby, arg, 0, 0, -1, false, false
		n.extra = false // saved and listed
	}
}

// holds reports whether a full has every increment that led to at.
func (m *model) holds(full, at int16) bool {
	for ; at >= 0; at = m.entries[at].prev {
		if m.entries[at].kind.Increment() && !m.leads(at, full) {
			return false
		}
	}
	return true
}

// claims checks what a verdict says.
func (m *model) claims(st *mState, i int, q Question, log int, v View, d Verdict, known bool) {
	host := hostName(uint8(i))
	if _, ok := sentences[d.Rule]; !ok {
		m.fail("%s: a verdict without a text", d.Rule)
	}
	if sentence := sentences[d.Rule]; !d.OK() && sentence.next.format == "" {
		m.fail("%s: a refusal without a way on", d.Rule)
	}
	var head int16 = -1
	closed := false
	if known {
		l := st.list(log)
		head = l[len(l)-1]
		closed = m.entries[head].kind.Closes()
	}
	at := indexOf(v.Node.At)
	switch d.Rule {
	case Current:
		if head != at || closed {
			m.fail("%s is current, at %s, where the log ends with %s (read: %v)", host, m.ref(at), m.ref(head), known)
		}
	case NothingNew:
		if head != at || closed {
			m.fail("ship by %s: nothing new", host)
		}
	case TargetAhead:
		if closed {
			head = m.entries[head].prev
		}
		if head < 0 || !m.leads(at, head) {
			m.fail("ship by %s: the target is ahead, and lacks %s", host, m.ref(at))
		}
	case MayPublish:
		if head != at || closed {
			m.fail("%s may publish behind %s", host, m.ref(head))
		}
	case MustPromote:
		if (q != Promote && q != Watch) || v.Node.Role != Standby || !closed {
			return
		}
		if before := m.entries[head].prev; at != before && m.leads(at, before) {
			m.fail("%s is promoted without what the log has", host)
		}
	}
}

// check checks the invariants of a state.
func (m *model) check(st *mState) {
	for log := range m.logs {
		list := st.list(log)
		for k := 1; k < len(list); k++ {
			before, e := m.entries[list[k-1]], m.entries[list[k]]
			switch {
			case e.epoch == before.epoch && before.kind.Closes():
				// A new target may get a full across a hole, at the moment at which the epoch is closed.
				if e.kind != Full || e.prev == list[k-1] {
					m.fail("something is published behind the end of an epoch")
				}
			case e.epoch != before.epoch && (!m.closes(list[:k], before.epoch) || e.number != 0):
				m.fail("an epoch begins, and the one before is not closed")
			case e.epoch == before.epoch && e.number == before.number+1 && e.prev != list[k-1]:
				m.fail("two histories in one log")
			case e.kind == Taken && (before.kind != Offered || e.node != before.promo):
				m.fail("an offer is taken by another than its successor")
			case before.kind == Offered && e.epoch == before.epoch && e.kind != Withdrawn && !e.kind.Closes():
				m.fail("an offer is not decided by the entry behind it")
			case e.kind == Promoted && e.drained && m.logs == 1 && !m.leads(before.prev, e.prev):
				m.fail("a promotion says that it drained, and lacks %s", m.ref(before.prev))
			}
		}
		m.checkWriters(st, log)
		for _, i := range list {
			for _, turn := range m.line(i).Turns {
				if z := m.find(st, log, turn.Zero.Name); z >= 0 && m.ref(z) != turn.Zero {
					m.fail("a log holds an entry of another history: %s", m.ref(i))
				}
			}
		}
	}
}

// closes reports whether one of the entries closes the epoch.
func (m *model) closes(list []int16, epoch uint8) bool {
	return slices.ContainsFunc(list, func(i int16) bool {
		return m.entries[i].epoch == epoch && m.entries[i].kind.Closes()
	})
}

// checkWriters checks that at most one master can still publish in the newest epoch of a log.
func (m *model) checkWriters(st *mState, log int) {
	list := st.list(log)
	head := m.entries[list[len(list)-1]]
	zero := m.find(st, log, Name{int(head.epoch), 0})
	writers := 0
	for i := range m.nodes {
		n := st.nodes[i]
		if n.role == Master && m.entries[n.at].epoch == head.epoch && !head.kind.Closes() && m.leads(zero, n.at) {
			writers++
		}
	}
	if writers > 1 {
		m.fail("%d masters of one epoch", writers)
	}
}

// trace prints the states that led to the one of the violation.
func (m *model) trace() string {
	var states []string
	for st := m.now; ; {
		states = append(states, m.show(&st))
		parent, ok := m.parents[m.key(&st)]
		if !ok || parent.logs[0][0] != st.logs[0][0] || len(states) > 99 || m.key(&parent) == m.key(&st) {
			break
		}
		st = parent
	}
	slices.Reverse(states)
	return strings.Join(states, "\n")
}

// show prints a state.
func (m *model) show(st *mState) string {
	var b strings.Builder
	for log := range m.logs {
		fmt.Fprintf(&b, "log %d:", log)
		for _, i := range st.list(log) {
			e := m.entries[i]
			fmt.Fprintf(&b, " %d-%d=%d(%s %s p%d after %d)", e.epoch, e.number, i, e.kind, hostName(e.node),
				e.promo, e.prev)
		}
		b.WriteString("\n")
	}
	for i := range m.nodes {
		n := st.nodes[i]
		fmt.Fprintf(&b,
			"%s: role %d at %d promo %d->%d taking %v offering %v zero %d extra %v; decided on %d %d at %d\n",
			hostName(uint8(i)), n.role, n.at, n.promo, n.target, n.taking, n.offering, n.zero, n.extra, n.act,
			n.arg, n.place)
	}
	return b.String()
}

// small is what every run of the tests explores: whole, or under -short the first shortLimit states of each scope.
var small = []scope{
	{"two nodes, one repository, a handover", 2, 1, 1, 1, 1, 0, false},
	{"three nodes, one repository", 3, 1, 1, 1, 0, 0, false},
	{"two nodes, two repositories", 2, 2, 1, 1, 0, 0, false},
	{"two nodes, two repositories, two promotions", 2, 2, 0, 2, 0, 0, false},
	{"two nodes, one repository, two promotions", 2, 1, 2, 2, 0, 0, false},
	{"three nodes, one repository, two promotions", 3, 1, 0, 2, 0, 0, false},
	{"two nodes, two repositories, a handover", 2, 2, 0, 1, 1, 0, false},
	{"two nodes, two repositories, a new target", 2, 2, 2, 1, 0, 0, true},
}

// shortLimit holds the two smallest scopes whole, and is deep enough to find every mutant.
const shortLimit = 6000

// large is what EXPLORE=1 explores. EXPLORE_LIMIT bounds the states of each scope.
var large = []scope{
	{"two nodes, two repositories, a handover and a commit", 2, 2, 1, 1, 1, 0, false},
	{"three nodes, two repositories", 3, 2, 1, 1, 0, 0, false},
	{"three nodes, one repository, a handover", 3, 1, 1, 1, 1, 0, false},
	{"two nodes, one repository, two promotions", 2, 1, 2, 2, 1, 0, false},
	{"two nodes, two repositories, two promotions", 2, 2, 1, 2, 1, 0, false},
	{"two nodes, two repositories, a new target and two promotions", 2, 2, 2, 2, 0, 0, true},
	{"three nodes, one repository, three promotions", 3, 1, 2, 3, 1, 0, false},
	{"three nodes, two repositories, two promotions", 3, 2, 2, 2, 1, 0, false},
}

func scopes() []scope {
	if os.Getenv("EXPLORE") == "" {
		return small
	}
	return large
}

func TestTheProtocolHoldsInEveryInterleaving(t *testing.T) {
	for _, s := range scopes() {
		t.Run(s.name, func(t *testing.T) {
			start := time.Now()
			s.limit = testkit.Size(shortLimit, s.limit)
			if n, err := strconv.Atoi(os.Getenv("EXPLORE_LIMIT")); err == nil {
				s.limit = n
			}
			m := newModel(s, Judge)
			if os.Getenv("TRACE") != "" {
				m.parents = map[[2]uint64]mState{}
			}
			complete := m.run()
			t.Logf("%d states, %d transitions, %d settled, %d entries, %s; complete: %v", len(m.seen), m.edges,
				len(m.settled), len(m.entries), time.Since(start).Round(time.Millisecond), complete)
			require.Empty(t, m.found, "%s", m.trace())
		})
	}
}
