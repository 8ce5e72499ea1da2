package main

import (
	"errors"

	"zodbrepl/internal/fault"
)

// explain returns the error of a command as it is printed. o is nil if the command line could not be parsed.
func explain(err error, command string, o options) error {
	err = complete(err, command)
	if o != nil {
		err = o.advisor().explain(err)
	}
	return err
}

// complete adds the sentence about unchanged data, and to an error of usage the next step, where err has none.
func complete(err error, command string) error {
	sentence, writes := unchanged[command]
	switch {
	case errors.Is(err, fault.Usage):
		sentence = "nothing was done"
		if fault.Next(err) == "" {
			err = fault.New(nil, "").Because(err).Remedy("zodbrepl %s --help shows the options", command)
		}
	case !writes:
		sentence = "nothing was changed; files were only read"
	}
	return keeping(err, sentence)
}

// shownError is an error that the user has seen already.
type shownError struct{ error }

func (e *shownError) Unwrap() error { return e.error }

func isShown(err error) bool { return errors.As(err, new(*shownError)) }

// unchanged has, for each command that writes, a sentence that is true whenever the command fails. Errors that know
// more have their own.
var unchanged = map[string]string{
	"backup":   "Data.fs and the earlier backups are unchanged",
	"ship":     "the repository and every increment already on a target are unchanged",
	"watch":    "no transaction of Data.fs was lost",
	"promote":  "no transaction of Data.fs was lost",
	"handover": "no transaction of Data.fs was lost",
	"rejoin":   "no transaction of Data.fs was lost",
	"recover":  "the repository is unchanged, and no transaction of an existing output was lost",
	"drill":    "every backup is unchanged",
	"repair":   "nothing was changed but damaged bytes, to verified ones",
	"index":    "Data.fs is unchanged",
	"repozo":   "Data.fs and the newest backup are unchanged",
}

// keeping adds the sentence about unchanged data to an error that has none.
func keeping(err error, sentence string) error {
	if err == nil || fault.Kept(err) != "" {
		return err
	}
	return fault.New(nil, "").Because(err).Keeping("%s", sentence)
}
