package zeo

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
	"zodbrepl/filestorage/pickle"
)

// str returns the pickle of a str of Python 2, which has it for names, ids and data alike.
func str(s string) string { return "U" + string([]byte{byte(len(s))}) + s }

func strOf(id any) string { return string(appendValue(nil, id)[2:]) }

// withStrings returns a value with a string in place of all bytes.
func withStrings(value any) any {
	switch v := value.(type) {
	case []byte:
		return string(v)
	case tuple:
		withStrings(list(v))
	case list:
		for i := range v {
			v[i] = withStrings(v[i])
		}
	case dict:
		for i := range v {
			v[i].Value = withStrings(v[i].Value)
		}
	}
	return value
}

// next2 returns the value of the next message, which must be one that the module cPickle reads.
func (p *peer) next2() any {
	b, err := frame(p.in, nil, 1<<30)
	require.NoError(p.t, err)
	require.Equal(p.t, "\x80\x02", string(b[:2]))
	for r := pickle.NewReader(b); r.More(); {
		op, _ := r.Next()
		require.False(p.t, op == pickle.OpShortBinBytes || op == pickle.OpBinBytes, "an opcode of protocol 3")
	}
	m, err := pickle.Decode(b)
	require.NoError(p.t, err)
	return withStrings(m.(tuple)[3])
}

func TestAClientOnPython2(t *testing.T) {
	for name, head := range map[string]func(id string) string{
		"ZEO 5.4": func(id string) string { return "\x80\x03(" + id + "\x89" },
		"ZEO 5.1": func(id string) string { return "(" + id + "I00\n" },
	} {
		t.Run(name, func(t *testing.T) {
			s := serve(t, limits{})
			p, other := s.dial(), s.connect()
			call := func(id, method, args string) any { p.raw(head(id) + str(method) + args + "t."); return p.next2() }
			const id = "K\x01"
			p.raw(protocol)
			require.Equal(t, strOf(s.g.LastTID()), call(id, "register", "("+str("1")+"I01\nt"))

			long := strings.Repeat("d", 40_000) // two of them are a stream
			objects := map[filestorage.OID]string{3: "an oid in ASCII", 200: "small", 201: strings.Repeat(long, 3)}
			for range 2 {
				txn := s.g.Begin("/site admin", long,
					[]byte("}q\x01("+str("by")+str("J\xf6rg")+str("ok")+"I01\n"+str("n")+"L7L\nu."))
				for oid, data := range objects {
					txn.Store(oid, []byte(data))
				}
				require.NoError(t, txn.Vote())
				tid, err := txn.Finish()
				require.NoError(t, err)
				s.extend()
				require.Equal(t, strOf(tid), p.next2().(tuple)[0])
				require.Equal(t, []byte(strOf(tid)), other.next()[3].(tuple)[0], "Python 3 still gets bytes")
			}
			tid := strOf(s.g.LastTID())
			for oid, data := range objects {
				// An oid from a reference is pickled as bytes.
				for _, pickledOID := range []string{str(strOf(oid)), string(appendValue(nil, oid))} {
					ids := pickledOID + str(strOf(latest)) + "\x86"
					require.Equal(t, tuple{data, tid, nil}, call(ids, "loadBefore", ids))
				}
				require.Equal(t, data, call(id, "loadSerial", str(strOf(oid))+str(tid)+"\x86"))
				revision := call(id, "history", str(strOf(oid))+"I9223372036854775807\n\x86").(list)[1].(dict)
				require.Equal(t, dict{{"by", "J\xf6rg"}, {"ok", true}, {"n", int64(7)}}, revision[:3])
			}
			for _, user := range []string{str("/site admin"), "ccopy_reg\n_reconstructor\n(cZopeUndo.Prefix\n" +
				"Prefix\nc__builtin__\nobject\nNtR}" + str("path") + "](" + str("") + str("site") + "esb"} {
				require.Len(t, call(id, "undoInfo", "K\x00K\x09}"+str("user_name")+user+"s\x87"), 2)
			}
			call(id, "set_client_label", str("Zo\xc3\xab")+"\x85")
			require.Equal(t, "Zoë", s.server.Clients()[1].Label)
		})
	}
}
