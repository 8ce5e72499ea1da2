package setup

import (
	"bytes"
	"context"
	"slices"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/sys/durable"
	"zodbrepl/transport/encrypted"
)

// checkCopy refuses a --key that is given only to confirm a copy, and is none.
func (k *keyring) checkCopy() error {
	switch {
	case k.typed == nil:
		return nil
	case k.hasStandby():
		return fault.New(fault.Refused, "init: this host is a standby, which needs its recovery.key")
	}
	left, err := k.leftRecoveryKey()
	if err != nil {
		return err
	}
	return proveCopy(k.typed, left)
}

// proveCopy returns an error unless a key could replace the recovery.key of this host, which may be nil.
func proveCopy(key, left *heldKey) error {
	const remedy = "give the copy of recovery.key that you have stored elsewhere"
	switch {
	case !key.CanRecover():
		return fault.New(fault.Usage, "init: %s is a writer.key, which cannot decrypt the backups", key.path).
			Remedy(remedy)
	case left == nil:
		return nil
	case key.isFile(left):
		return fault.New(fault.Usage, "init: %s is the key on this host, and no copy", key.path).Remedy(remedy)
	}
	return refuseOtherKey(key, left)
}

// giveUpRecoveryKey removes recovery.key from a master if proof is a copy of it, or if a person gives one.
// Otherwise it adds the step for that. proof may be nil.
func (k *keyring) giveUpRecoveryKey(ctx context.Context, proof *heldKey) (err error) {
	if k.hasStandby() {
		return nil
	}
	left, err := k.leftRecoveryKey()
	if err != nil && proof == nil { // the host is set up, and status keeps its note
		k.warn("%s", fault.Line(err))
		return nil
	}
	if err != nil {
		return err
	}
	if proof != nil && proveCopy(proof, left) != nil {
		proof = nil
	}
	if left != nil && k.isKeyInUse(left.path) {
		k.warn("%s decrypts the backups, and the configuration names it; a master needs only writer.key", left.path)
		return nil
	}
	if left != nil && proof == nil && k.dialog != nil {
		if proof, err = k.askForCopy(ctx, left); err != nil {
			return err
		}
	}

	switch {
	case left != nil && proof == nil:
		k.Here = append(k.Here, initStep{"Copy " + left.path + " to two safe places off this host: without it, " +
			"nothing can be recovered. Then give a copy, and init removes the key from the master.",
			[]string{k.initCommand("--key", "COPY")}})
	case left != nil:
		if err := durable.Remove(left.path); err != nil {
			return err
		}
		k.did("key", "your copy is right, so %s was removed", left.path)
	case proof != nil:
		k.did("key", "%s is the recovery.key of this site; the service has only writer.key", proof.path)
	}
	if proof != nil && proof.file != nil && proof.file.Mode().IsRegular() && !encrypted.IsPipe(proof.path) {
		k.warn("%s decrypts the backups: keep it in two safe places, and then not on the master", proof.path)
	}
	return nil
}

func (k *keyring) isKeyInUse(path string) bool {
	return slices.ContainsFunc(k.Databases, func(db *initDatabase) bool {
		return site.Of(db.settings).UsesKey(path)
	})
}

// askForCopy returns nil if the person puts that off.
func (k *keyring) askForCopy(ctx context.Context, left *heldKey) (*heldKey, error) {
	k.say("key", "without %s, nothing can be recovered: copy it to two safe places off this host", left.path)
	for {
		var text []byte
		err := k.dialog.hidden(ctx, "Paste your copy (it is not shown), or press Enter to do that later:",
			func(line func() (string, error)) (err error) {
				text, err = readPastedKey(line)
				return err
			})
		if err != nil || text == nil {
			return nil, err
		}

		key, err := pastedKey(text)
		if err == nil && key.CanRecover() && key.ID() == left.ID() {
			return key, nil
		}
		k.say("key", "that is not the text of %s", left.path)
	}
}

// readPastedKey reads up to the second secret of a key, or up to an empty line.
func readPastedKey(line func() (string, error)) (text []byte, _ error) {
	for bytes.Count(bytes.ToUpper(text), []byte("AGE-SECRET-KEY-")) < 2 && len(text) < encrypted.MaxKey {
		next, err := line()
		if err != nil || next == "" {
			return text, err
		}
		text = append(text, next+"\n"...)
	}
	return text, nil
}

func pastedKey(text []byte) (*heldKey, error) {
	path, forget := encrypted.HoldKey(text)
	defer forget()
	key, err := encrypted.ReadKey(path)
	return &heldKey{Key: key, text: text}, err
}
