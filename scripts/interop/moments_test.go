//go:build interop

package interop

import (
	"encoding/json"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"zodbrepl/internal/testing/testkit"
)

// printTIDs commits transactions whose tids have the bytes that Python and a shell treat specially. It prints for each
// the tid in hexadecimal, and then as ZODB shows it to people. It runs on Python 2 and 3.
const printTIDs = `
import base64, binascii, json, re, subprocess, sys
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.POSException import ConflictError, POSKeyError
from ZODB.utils import p64, tid_repr, u64, z64
tids = [b'\x04\x0f*\x01' + low for low in (b'\n$a ', b'"\'\\!', b"'\t\xff$", b'\\n\x60*')]
storage = FileStorage(sys.argv[1])
for i, tid in enumerate(tids):
    t = TransactionMetaData()
    storage.tpc_begin(t, tid)
    storage.store(p64(i), z64, b'cbuiltins\nobject\n.N.', '', t)
    storage.tpc_vote(t)
    storage.tpc_finish(t)
ids = [entry['id'] for entry in storage.undoLog()][::-1]
storage.close()
dump = subprocess.check_output([sys.executable, '-m', 'ZODB.FileStorage.fsdump', sys.argv[1]]).decode()
dumped = re.findall(r'tid=\w+', dump)
print(json.dumps([[
    binascii.hexlify(tid).decode(), repr(tid), repr(u64(tid)), hex(u64(tid)), tid_repr(tid), dumped[i],
    ids[i].decode(), repr(ids[i]), base64.b64encode(ids[i]).decode(),
    re.search(r'started with ([^,]+)', str(ConflictError(oid=z64, serials=(z64, tid)))).group(1),
    re.search(r', (.*)\)$', str(POSKeyError(z64, tid).args)).group(1),
] for i, tid in enumerate(tids)]))
`

func TestATIDIsAcceptedAsZODBPrintsIt(t *testing.T) {
	t.Parallel()
	for _, venv := range testkit.Size([]string{".venv"}, []string{".venv", ".venv27"}) {
		dir := t.TempDir()
		data, repo := filepath.Join(dir, "Data.fs"), mkdir(t, dir, "repo")
		printed, err := exec.Command(python(t, venv), "-c", printTIDs, data).Output()
		require.NoError(t, err)
		var all [][]string
		require.NoError(t, json.Unmarshal(printed, &all))
		require.Len(t, all, 4)
		zodbrepl(t, "backup", "-f", data, "-r", repo)
		recovered := func(script, form string) (string, error) {
			cmd := exec.Command("/bin/sh", "-c", `"$0" recover -r "$1" --dry-run --json --at `+script,
				binary, repo, form)
			out, err := cmd.CombinedOutput()
			return string(out), err
		}
		for _, forms := range all {
			for _, form := range forms {
				out, err := recovered(`"$2"`, form)
				require.NoError(t, err, out)
				require.Contains(t, out, `"tid": "`+forms[0], form)
			}
		}
		// Pasted into a shell as it is, and between quotes that change it.
		pasted := all[0][1]
		out, err := recovered(pasted, "")
		require.NoError(t, err, out)
		require.Contains(t, out, `"tid": "`+all[0][0])
		for _, script := range []string{`"` + pasted + `"`, `'` + all[0][1][:len(pasted)-2] + `''`} {
			out, err = recovered(script, "")
			require.Error(t, err, out)
			require.Contains(t, out, "the shell", script)
		}
	}
}
