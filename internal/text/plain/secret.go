package plain

import "sync"

// secrets are those of the process, like the environment that names them.
var secrets sync.Map

// KeepSecret makes Command hide a text.
func KeepSecret(text string) { secrets.Store(text, true) }

// Command returns a shell command of the operator for a message: without passwords, and "***" if it is a secret.
func Command(command string) string {
	if _, is := secrets.Load(command); is {
		return "***"
	}
	return WithoutPassword(command)
}
