// Package transport carries the history of a repository to other hosts.
//
// [Open] returns the place of a repository by its name: a directory, such as a shared mount, or a directory on
// another host behind an OpenSSH server (packages sftp and ssh). The table in schemes.go has one row for each kind of
// place. [Ship] brings the logs of any number of targets up to date with that of a repository. [Continue] lets a
// repository that was lost continue the history that a target holds. [Prepare] and [Bridge] let the backups of a
// master serve its targets. [Wait] waits until standbys have a transaction.
//
// Ship promises:
//
//   - The entry of an increment appears on a target only after its data is there, complete, verified against the
//     repository, and durable as far as the target can make it.
//   - A file that an entry names is never replaced or removed. Two hosts that ship to one target never mix their
//     bytes.
//   - A partly sent file is resumed, after its bytes were compared.
//   - A slow or dead target delays no other.
//   - Nothing is sent to a target with another history, or to one where another host was promoted.
//   - A target of the same history follows, however far it lags: a full backup bridges what the repository lacks.
//   - The cost of a run follows what is new, not the length of the history: with nothing new it reads two or three
//     small files of the target.
//
// [Ship] has the table of the state that a crash leaves.
//
// A program ships a repository to two targets:
//
//	results, err := transport.Ship(ctx, transport.ShipOptions{
//		Repository: "/srv/repository",
//		Targets:    []string{"sftp://zope@bms2/increments", "/mnt/vault/zodb"},
//	})
package transport
