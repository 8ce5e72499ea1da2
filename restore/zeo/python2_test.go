package zeo

import (
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage"
)

// str returns the pickle of a str of Python 2, which has it for names, ids and data alike.
func str(s string) string { return "U" + string([]byte{byte(len(s))}) + s }

func bytesOf(id any) []byte { return appendValue(nil, id)[2:] }

// call2 makes a call as ZEO 5 does on Python 2.
func (p *peer) call2(id, method, args string) any {
	p.raw("\x80\x03(" + id + "\x89" + str(method) + args + "t.")
	return p.reply()
}

func TestAClientOnPython2(t *testing.T) {
	s := serve(t, limits{})
	txn := s.g.Begin("/site admin", "", []byte("}q\x01("+str("by")+str("J\xf6rg")+str("ok")+"I01\n"+str("n")+"L7L\nu."))
	oids := []filestorage.OID{3, 200} // the bytes of the first are ASCII
	for _, oid := range oids {
		txn.Store(oid, []byte("data"))
	}
	require.NoError(t, txn.Vote())
	tid, err := txn.Finish()
	require.NoError(t, err)
	s.extend()
	p := s.dial()
	p.raw(protocol)
	const id = "K\x01"
	require.Equal(t, bytesOf(tid), p.call2(id, "register", str("1")+"\x88\x86"))

	for _, oid := range oids {
		asStr := str(string(bytesOf(oid)))
		for _, pickledOID := range []string{asStr, string(appendValue(nil, oid))} { // as ZODB's references have it
			ids := pickledOID + str(string(bytesOf(latest))) + "\x86"
			require.Equal(t, tuple{[]byte("data"), bytesOf(tid), nil}, p.call2(ids, "loadBefore", ids))
		}
		require.Equal(t, []byte("data"), p.call2(id, "loadSerial", asStr+str(string(bytesOf(tid)))+"\x86"))
		revision := p.call2(id, "history", asStr+"I9223372036854775807\n\x86").(list)[0].(dict)
		require.Equal(t, dict{{"by", []byte("J\xf6rg")}, {"ok", true}, {"n", int64(7)}}, revision[:3])
	}
	require.Len(t, p.call2(id, "undoInfo", "K\x00K\x09}"+str("user_name")+str("/site admin")+"s\x87"), 1)
	p.call2(id, "set_client_label", str("Zo\xc3\xab")+"\x85")
	require.Equal(t, "Zoë", s.server.Clients()[0].Label)
}
