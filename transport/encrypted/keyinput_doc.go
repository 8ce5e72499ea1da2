package encrypted

// This file handles how encryption keys are given to a command: it keeps the keys that arrive through pipes,
// and detects a mistyped key option.
//
// A pipe can be read once, but a command opens its targets many times. Only [Receive] reads a pipe, and a command
// calls it for the keys that it was given. A path that a hint or a state remembers from another process is never
// awaited: /dev/stdin is something else by then, and may never end.
//
// A typing error can make the option key part of the name of a target, as in s3://bucket/site;key=writer.key. Such a
// target would get plain text, so [RefuseStray] refuses to begin it.
