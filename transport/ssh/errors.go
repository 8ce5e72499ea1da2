package ssh

import (
	"errors"
	"io"
	"net"
	"os"

	"zodbrepl/internal/fault"
)

// LineError is a failure of the network, or of the process at the other end, and not of the request: another attempt
// on a new connection may succeed.
type LineError struct{ Err error }

func (e *LineError) Error() string { return "the connection failed: " + e.Err.Error() }

func (e *LineError) Unwrap() error { return e.Err }

// Plain removes from a network error the addresses and ports of this host. They change with each attempt, and a
// message that stays the same is reported once. Every form of a closed connection gets the same text.
func Plain(err error) error {
	var op *net.OpError
	var sys *os.SyscallError
	switch {
	case errors.As(err, &op) && errors.As(op.Err, &sys):
		return sys.Err
	case errors.As(err, &op):
		return op.Err
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, net.ErrClosed):
		return ErrClosed
	}
	return err
}

// ErrClosed is the cause in a LineError when the connection ended without another reason.
var ErrClosed = errors.New("the connection was closed")

// unconnected is a refusal before anything was sent to the host, such as one of the configuration.
func unconnected(format string, args ...any) *fault.Error {
	return fault.New(nil, format, args...).Keeping("no connection was made")
}

// unsent is a refusal by either side while the connection was made.
func unsent(format string, args ...any) *fault.Error {
	return fault.New(nil, format, args...).Keeping("nothing was sent")
}

// badCommand is Options.Command when it cannot be started. It may hold a password, so it is not shown.
func badCommand(cause error) error {
	return unsent("--ssh-command cannot be run").Because(cause).Remedy("try that command in a shell")
}

// noSubsystem is a host that lets the user in and refuses the subsystem.
func noSubsystem(host, name string) error {
	return unsent("%s accepts the login but has no subsystem %s", host, name).
		Remedy("sshd_config there needs a line for it, such as: Subsystem sftp internal-sftp")
}
