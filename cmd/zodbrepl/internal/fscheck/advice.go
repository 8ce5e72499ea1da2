package fscheck

import (
	"cmp"
	"errors"
	"io/fs"
	"syscall"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/internal/fault"
	"zodbrepl/internal/text/plain"
)

// repair returns the command that restores damaged bytes of the file from its backups.
func (o Options) repair() fault.Command {
	return fault.Run("repair", "-f", site.Absolute(o.Data), "-r", o.backups())
}

// backups returns the repository for a next step, which may be typed in another directory.
func (o Options) backups() string { return cmp.Or(site.Absolute(o.Repository), "REPOSITORY") }

// advise adds the next step to an error about damage that has none.
func (o Options) advise(err error) error {
	switch {
	case errors.Is(err, filestorage.ErrNotFileStorage):
		return fault.New(nil, "").Because(err).
			Remedy("%s\nif this is a Data.fs whose beginning is damaged: %s", fault.NextStep(err), o.repair())
	case o.isBadSector(err):
		return fault.New(nil, "").Because(err).
			Remedy("check the disk; if the file is backed up, stop its server and restore the unreadable bytes: %s",
				o.repair())
	case errors.Is(err, fault.Corrupt) && fault.Next(err) == "":
		return fault.New(nil, "").Because(err).
			Remedy("if the file is backed up, stop its server and restore the damaged bytes: %s\n"+
				"to list the transactions after the damage, use %s", o.repair(),
				fault.Run("inspect", "--tail", site.Absolute(o.Data)))
	}
	return err
}

// Explain adds the next step to an error from reading the Data.fs at a path. It returns nil for nil.
func Explain(data string, err error) error {
	if failed, ok := errors.AsType[*fs.PathError](err); ok { // the user may have given a URL in place of a file
		failed.Path = plain.WithoutPassword(failed.Path)
	}
	e := fault.New(nil, "").Because(err)
	switch {
	case err == nil || fault.Next(err) != "":
		return err
	case errors.Is(err, fault.Corrupt):
		return e.Remedy("if the file is backed up, stop its server and restore the damaged bytes: %s\n"+
			"otherwise keep this file and recover a good one: %s\n"+
			"to list the transactions after the damage, use %s",
			fault.Run("repair", "-f", site.Absolute(data), "-r", "REPOSITORY"), fault.Run("recover"),
			fault.Run("inspect", "--tail", site.Absolute(data)))
	case errors.Is(err, syscall.EIO):
		return e.Remedy("%s", fault.Advice(err))
	case errors.As(err, new(*filestorage.ShrunkError)):
		return e.Remedy("a pack or a restore may have replaced the file meanwhile: try again")
	}
	return e.Remedy("check the path, which must be that of the Data.fs itself, and the permissions of this user")
}
