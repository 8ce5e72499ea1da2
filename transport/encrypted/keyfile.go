package encrypted

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"filippo.io/age"

	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/internal/text/plain"
	"zodbrepl/internal/text/textfile"
)

// The names of the files that Generate writes.
const (
	WriterFile   = "writer.key"
	RecoveryFile = "recovery.key"
)

const recoveryText = `# zodbrepl recovery.key, id %s
%s# Decrypts everything. Keep copies away from the master: without this file, nothing can be recovered.
# Metadata identity:
%s
# Data identity:
%s
`

const writerText = `# zodbrepl writer.key, id %s
%s# For the master. Cannot decrypt transactions and blobs. Both lines are secrets.
# Metadata identity:
%s
# Data recipient:
%s
`

// purposeMark begins the comment that says what a key was made for.
const purposeMark = "# Made for "

// PurposeOf returns the words with which a key file says which site and targets it was made for.
func PurposeOf(site string, targets []string) string {
	purpose := plain.Line("the site " + site + ", target " + strings.Join(targets, ", "))
	return strings.TrimSpace(fmt.Sprintf("%.2000s", purpose)) // a key file must stay under MaxKey
}

// Purpose returns what the key file says that it was made for, or "". That is only a comment, which anyone can change.
func (k *Key) Purpose() string { return k.purpose }

func (k *Key) purposeLine() string {
	if k.purpose == "" {
		return ""
	}
	return purposeMark + k.purpose + "\n"
}

// Generate writes a new recovery.key and its writer.key to dir, which it makes if necessary, and returns the recovery
// key. It refuses if either file exists. A crash leaves none, recovery.key or both, and perhaps a temporary file.
func Generate(dir string) (*Key, error) { return GenerateFor(dir, "") }

// GenerateFor is Generate for keys whose files state a purpose: see PurposeOf.
func GenerateFor(dir, purpose string) (*Key, error) {
	if err := refuseExisting(dir, RecoveryFile, WriterFile); err != nil {
		return nil, err
	}
	metadata, err1 := age.GenerateX25519Identity()
	data, err2 := age.GenerateX25519Identity()
	if err := cmp.Or(err1, err2); err != nil {
		return nil, err
	}
	k := newKey(metadata, data, data.Recipient())
	k.purpose = purpose
	err := writeNew(dir, RecoveryFile, fmt.Sprintf(recoveryText, k.ID(), k.purposeLine(), metadata, data))
	if err == nil {
		err = k.writeWriter(dir)
	}
	if err != nil {
		return nil, fault.Unwritable("keys to "+dir, err, "generate the keys in an empty directory").
			Keeping("no existing key was changed")
	}
	return k, nil
}

// DeriveWriter writes the writer.key that belongs to k to dir, which it makes if necessary. It refuses if the file
// exists.
func (k *Key) DeriveWriter(dir string) error {
	if err := refuseExisting(dir, WriterFile); err != nil {
		return err
	}
	if err := k.writeWriter(dir); err != nil {
		return fault.Unwritable(WriterFile+" to "+dir, err, "give another directory").
			Keeping("no existing key was changed")
	}
	return nil
}

func (k *Key) writeWriter(dir string) error {
	return writeNew(dir, WriterFile, fmt.Sprintf(writerText, k.ID(), k.purposeLine(), k.metadata, k.dataTo))
}

func refuseExisting(dir string, names ...string) error {
	for _, name := range names {
		if _, err := os.Lstat(filepath.Join(dir, name)); err == nil {
			return fault.New(fault.Usage, "%s exists", filepath.Join(dir, name)).Keeping("nothing was written").
				Remedy("give another directory; keep the existing key as long as a target is encrypted with it")
		}
	}
	return nil
}

// writeNew creates a file exclusively, whole and durable, for its owner only. It makes dir if necessary.
func writeNew(dir, name, content string) error {
	if err := durable.MakeDirs(filepath.Clean(dir)); err != nil {
		return err
	}
	d, err := durable.OpenDir(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	temp := name + "." + rand.Text() + durable.TempSuffix
	f, err := durable.Create(filepath.Join(dir, temp))
	if err != nil {
		return err
	}
	_, err = f.WriteString(content)
	if err = cmp.Or(err, f.Sync(), f.Close()); err == nil {
		err = durable.RenameNew(d, temp, d, name)
	}
	if err != nil {
		return errors.Join(err, durable.Remove(filepath.Join(dir, temp)))
	}
	return durable.SyncDir(dir)
}

// ReadKey reads a writer.key or a recovery.key. Its errors are fault.Usage and nothing else, so that a missing key is
// never taken for a missing file of a target. They never quote the content.
func ReadKey(path string) (*Key, error) {
	const remedy = "give the path of a writer.key or recovery.key, exactly as zodbrepl keygen has written it"
	if strings.Contains(strings.ToUpper(path), identityPrefix) {
		return nil, fault.New(fault.Usage, "a key was given in place of the path of its file").Remedy(remedy)
	}
	var k *Key
	text, isPipe, err := FromPipe(path)
	if !isPipe {
		text, err = durable.ReadFile(path, MaxKey)
	}
	if err == nil {
		k, err = parseKey(string(textfile.Decode(text)))
	}
	if err == nil {
		return k, nil
	}
	if at, ok := errors.AsType[*fs.PathError](err); ok {
		err = at.Err
	}
	e := fault.New(fault.Usage, "cannot use the key file %s: %s", path, err.Error()).Keeping("nothing was changed")
	if errors.Is(err, fs.ErrPermission) {
		return nil, e.Remedy("make the account that runs zodbrepl the owner of the key file")
	}
	if errors.Is(err, fs.ErrNotExist) && filepath.Base(path) == "-" {
		return nil, e.Remedy("to read the key from standard input, give /dev/stdin as its path")
	}
	if isPipe && !errors.Is(err, fault.Corrupt) && fault.Next(err) != "" {
		return nil, e.Remedy("%s", fault.NextStep(err))
	}
	return nil, e.Remedy(remedy)
}

const (
	identityPrefix  = "AGE-SECRET-KEY-1"
	recipientPrefix = "age1"
)

// withoutJoinedComments returns only the keys of a file that has lost its line ends, as in a field for a password:
// its first comment would hide them. It returns any other text as it is.
func withoutJoinedComments(text string) string {
	if strings.Contains(strings.TrimSpace(text), "\n") {
		return text
	}
	// Both kinds have 58 characters after their prefix, so they need no separator. A recipient must be complete, as
	// its prefix may also be in a comment: storage1.
	pattern := `(?i)` + identityPrefix + `[0-9a-z]{1,58}|` + recipientPrefix + `[0-9a-z]{58}`
	keys := regexp.MustCompile(pattern).FindAllString(text, -1)
	if len(keys) < 2 && !strings.Contains(text, "#") {
		return text
	}
	return strings.Join(keys, " ")
}

// parseKey drops the errors of age, which may quote their input.
func parseKey(text string) (*Key, error) {
	var identities []*age.X25519Identity
	var recipients []*age.X25519Recipient
	var purpose string
	for i, line := range strings.Split(withoutJoinedComments(text), "\n") {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), purposeMark); ok {
			purpose = rest
		}
		line, _, _ = strings.Cut(line, "#")
		for word := range strings.FieldsSeq(line) {
			upper, lower := strings.ToUpper(word), strings.ToLower(word)
			if identity, err := age.ParseX25519Identity(upper); err == nil {
				identities = append(identities, identity)
			} else if recipient, err := age.ParseX25519Recipient(lower); err == nil {
				recipients = append(recipients, recipient)
			} else if strings.HasPrefix(upper, identityPrefix) || strings.HasPrefix(lower, recipientPrefix) {
				return nil, fmt.Errorf("the key in line %d is incomplete or mistyped", i+1)
			} else {
				return nil, fmt.Errorf("line %d is neither an X25519 key of age nor a comment", i+1)
			}
		}
	}
	var k *Key
	switch {
	case len(identities) == 2 && len(recipients) == 0:
		k = newKey(identities[0], identities[1], identities[1].Recipient())
	case len(identities) == 1 && len(recipients) == 1:
		k = newKey(identities[0], nil, recipients[0])
	default:
		return nil, fmt.Errorf("expected two identities, or an identity and a recipient (identities: %d, "+
			"recipients: %d)", len(identities), len(recipients))
	}
	if k.metadata.Recipient().String() == k.dataTo.String() {
		return nil, errors.New("it has the same key for metadata and for data")
	}
	k.purpose = purpose
	return k, nil
}
