// Package encrypted encrypts any [backend.Place] with age. docs/format-encrypted.md describes what is stored.
//
//	key, err := encrypted.ReadKey("/etc/zodbrepl/writer.key")
//	place := encrypted.New(backend.Dir("/mnt/offsite"), key, "file:///mnt/offsite?key=/etc/zodbrepl/writer.key")
//
// It promises:
//
//   - Every file is an ordinary age file under its unchanged name. List and Facts report plain sizes.
//   - writer.key decrypts only metadata. For any other file that exists, Open returns a [backend.SealedError].
//   - A reader gets only bytes that a holder of the key has written under that name, in that target. Anything else is
//     fault.Corrupt, also in List for a file that counts by its name alone. An error of the inner place is unchanged.
//   - A plain target, another key and a missing marker are fault.Usage, before anything is written.
//   - No identity and no recipient is stored in the target, or appears in a message.
//
// A key may come from a pipe, which can be read once, although a command opens its targets many times. Only [Receive]
// reads a pipe, and a command calls it for the keys that it was given. A path that a hint or a state remembers from
// another process is never awaited: /dev/stdin is something else by then, and may never end.
//
// A typing error can make the option key part of the name of a target, as in s3://bucket/site;key=writer.key. Such a
// target would get plain text, so [RefuseStray] refuses to begin it.
package encrypted
