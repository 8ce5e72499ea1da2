package app

import (
	"cmp"
	"errors"

	"zodbrepl/internal/fault"
)

// explain returns the error of a command as it is printed. o is nil if the command line could not be parsed.
func explain(err error, command string, o Options) error {
	err = CompleteError(err, command)
	if o == nil {
		return err
	}
	if why := o.Shared().unconfigured; why != "" && errors.Is(err, fault.Usage) {
		err = fault.New(nil, "").Because(err).Remedy("%s\n%s", fault.Text(why), fault.NextStep(err))
	}
	return o.Advisor().Explain(err)
}

// CompleteError adds the sentence about unchanged data, and to an error of usage the next step, where err has none.
func CompleteError(err error, command string) error {
	sentence := "nothing was changed; files were only read"
	if c := FindCommand(command); c != nil {
		sentence = cmp.Or(c.Unchanged, sentence)
	}
	if errors.Is(err, fault.Usage) {
		sentence = "nothing was done"
		if fault.Next(err) == "" {
			err = fault.New(nil, "").Because(err).Remedy("zodbrepl %s --help shows the options", command)
		}
	}
	return Keeping(err, sentence)
}

// shownError is an error that the user has seen already.
type shownError struct{ error }

func (e *shownError) Unwrap() error { return e.error }

func isShown(err error) bool { return errors.As(err, new(*shownError)) }

// Keeping adds the sentence about unchanged data to an error that has none.
func Keeping(err error, sentence string) error {
	if err == nil || fault.Kept(err) != "" {
		return err
	}
	return fault.New(nil, "").Because(err).Keeping("%s", sentence)
}

// AsShown marks an error as printed, so that it only determines the exit code.
func AsShown(err error) error { return &shownError{err} }
