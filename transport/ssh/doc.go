// Package ssh connects to other hosts by the SSH configuration of the account that runs the program.
//
// [Dial] returns a connection, on which the program opens a subsystem such as sftp. The package knows no protocol
// above that. It follows ~/.ssh/config and /etc/ssh/ssh_config, known_hosts, key files, certificates, the agent and
// jump hosts, as ssh does; or it runs the operator's own ssh ([Options].Command). The package promises:
//
//   - No key and no data is shown to a host before its host key was checked. A key that differs from the known one,
//     or is revoked, is always refused. An unknown key is accepted only with AcceptNew.
//   - It asks no question and reads no password, so a program without a terminal never waits for one.
//   - The address, the account and the keys are those that ssh -G prints. A setting that may change them, and that
//     the package cannot evaluate, is an error or a warning. One that may deny the trust in the host is an error.
//   - Dial ends within the limits of [Timing], and at once when its context is cancelled.
//   - A failure of the network or of the peer's process is a [LineError]: another attempt may succeed. Every other
//     error needs a person and names the remedy.
//
// The package writes one file, known_hosts, and only with AcceptNew. A crash leaves:
//
//	hostKeys.add   known_hosts unchanged, with the new line, or with a part of it. A bad line invalidates no other
//	               line; the host stays unknown, and the next run with AcceptNew adds the line again
//
// A connection in five lines:
//
//	conn, err := ssh.Dial(ctx, ssh.Host{User: "zope", Name: "bms2"}, ssh.Options{})
//	if err != nil {
//		return err
//	}
//	defer conn.Close()
//	r, w, err := conn.OpenSubsystem("sftp")
package ssh
