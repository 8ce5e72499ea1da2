package encrypted

import (
	"crypto/rand"
	"crypto/subtle"
	"encoding/hex"
	"path"
	"strings"

	"zodbrepl/incremental/backend"
	"zodbrepl/incremental/history"
	"zodbrepl/incremental/legacy"
	"zodbrepl/incremental/repository"
	"zodbrepl/internal/sys/durable"
)

// The names in this file are spelled out: they are part of the encrypted format, whatever other packages rename.

// boundName returns the name that a file is bound to. It stays the same from the upload to the quarantine.
func boundName(name string) string {
	name = outsideQuarantine(name)
	if backend.IsCreateTemp(name) {
		name = name[:len(name)-len(".0123456789abcdef.new.tmp")]
	}
	name, _ = backend.FinalName(strings.TrimSuffix(name, durable.TempSuffix))
	return strings.TrimSuffix(name, durable.QuarantineSuffix)
}

// boundNames returns the names that a stored file may be bound to. In x.2.quarantine, the number may be a part of
// the name, as in that of a blob, or count the files in quarantine.
func boundNames(name string) []string {
	bound := boundName(name)
	ext := path.Ext(bound)
	if strings.HasSuffix(name, durable.QuarantineSuffix) && len(ext) > 1 && strings.Trim(ext[1:], "0123456789") == "" {
		return []string{bound, strings.TrimSuffix(bound, ext)}
	}
	return []string{bound}
}

func outsideQuarantine(name string) string {
	if dir, rest, ok := strings.Cut(name, "/"); ok && strings.HasPrefix(dir, "quarantine-") {
		return rest
	}
	return name
}

// isMetadata reports whether writer.key decrypts the file with a bound name. An unknown name is data.
func isMetadata(name string) bool {
	if dir, _, ok := strings.Cut(name, "/"); ok {
		switch dir {
		case "log", "pruned", "names", "standby", "drills", "findings", "readers", "journal", "meta":
			return true
		}
		return false
	}
	switch path.Ext(name) {
	case ".dat", ".blobs", ".probe", ".meta":
		return true
	}
	return name == "zodbrepl.earlier-blobs" || name == "zodbrepl.news" || name == "zodbrepl.site"
}

// countsByName reports whether readers act on a name in a listing, without reading the file.
func countsByName(name string) bool {
	switch dir, base := path.Split(outsideQuarantine(name)); dir {
	case "pruned/":
		_, last, _ := strings.Cut(base, "_")
		_, err := history.ParseName(last)
		return err == nil
	case "names/":
		return strings.HasSuffix(base, ".dropped") && !strings.HasPrefix(base, ".")
	case "journal/":
		return strings.HasSuffix(base, ".aside") && !strings.HasPrefix(base, ".")
	case "findings/":
		return strings.HasSuffix(base, ".cleared") && !strings.HasPrefix(base, ".")
	case "log/":
		return base == "migrated"
	case "":
		return legacy.IsNotice(base) || path.Ext(base) == legacy.ManifestExt && repository.StampOf(base) != ""
	}
	return false
}

// transitName returns a name for an upload that nobody else uses. Two ciphertexts of one file must never mix.
func transitName(name string, sum digest) string {
	return backend.TransitName(name, sum, randomDigits(16))
}

func randomDigits(n int) string {
	b := make([]byte, n/2)
	rand.Read(b) // never fails
	return hex.EncodeToString(b)
}

// mask returns the name in the inner place. That of a file in transit would show the hashes of its plain text and of
// its sender's host and path, which confirm guesses. With the ending .tmp the name is from a listing: its sum is
// masked already, and mask is its own inverse, so that a sender recognises its files.
func (k *Key) mask(name string) string {
	transit, listed := strings.CutSuffix(name, durable.TempSuffix)
	final, sum := backend.FinalName(transit)
	if final == transit {
		return name
	}
	if !listed {
		sum = digest(k.mac("transit", transit))
	}
	sender, _ := hex.DecodeString(path.Ext(transit)[1:]) // FinalName has checked it
	subtle.XORBytes(sender, sender, k.mac("sender", string(sum[:])))
	return backend.TransitName(final, sum, hex.EncodeToString(sender)) + name[len(transit):]
}
