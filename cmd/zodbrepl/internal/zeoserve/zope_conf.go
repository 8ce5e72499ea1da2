package zeoserve

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strings"

	"zodbrepl/cmd/zodbrepl/internal/site"
	"zodbrepl/filestorage"
	"zodbrepl/internal/text/plain"
	"zodbrepl/restore/zeo"
)

// zopeConf returns the part of zope.conf with which Zope runs on the served databases. Zope writes at its start, at a
// login and for each new image scale, so a DemoStorage around each client takes the changes. isCompressed
// has the ZEO storage names of the databases that need zc.zlibstorage.
func zopeConf(listen zeo.ListenOptions, certificate string, databases []Database,
	isCompressed map[string]bool) string {
	w := &strings.Builder{}
	fmt.Fprintln(w, "# To run Zope or Plone on this server, put this into zope.conf in place of its databases.")
	fmt.Fprintln(w, "# Logins, edits, uploads and image scales last until Zope stops.")
	address, note := clientAddress(listen)
	if note != "" {
		fmt.Fprintln(w, "#", note)
	}
	fmt.Fprintln(w, "%import ZEO")
	if slices.ContainsFunc(databases, func(d Database) bool { return isCompressed[d.StorageName] }) {
		fmt.Fprintln(w, "%import zc.zlibstorage")
	}

	root := rootDatabase(databases)
	for i, d := range databases {
		name := confValue(cmp.Or(d.DB.Configured.NameInZODB(), d.DB.Name, "main"))
		plain.Fprintf(w, "<zodb_db %s>\n", name)
		if len(databases) > 1 {
			fmt.Fprintln(w, "  # The name and the mount point must be those in the site's own zope.conf.")
		}
		if i == root {
			fmt.Fprintln(w, "  mount-point /")
		} else {
			plain.Fprintf(w, "  mount-point /%s\n", name)
		}

		fmt.Fprintln(w, "  <demostorage>")
		if isCompressed[d.StorageName] {
			fmt.Fprintln(w, "    <zlibstorage base>")
		}
		plain.Fprintf(w, clientSection, confValue(address), confValue(d.StorageName), name)
		if listen.TLS != nil {
			plain.Fprintf(w, sslSection, confValue(site.Absolute(certificate)))
		}
		fmt.Fprintln(w, "    </clientstorage>")
		if isCompressed[d.StorageName] {
			fmt.Fprintln(w, "    </zlibstorage>")
		}
		fmt.Fprint(w, "  </demostorage>\n</zodb_db>\n")
	}
	return w.String()
}

const clientSection = `    <clientstorage base>
      server %s
      storage %s
      read-only true
      blob-dir var/blobcache-%s
      blob-cache-size 2GB
`

// sslSection checks no host name: the client trusts only the certificate of the server.
const sslSection = `      <ssl>
        # Give a certificate that --zeo-clients admits, and its key.
        certificate CLIENT.pem
        key CLIENT.key
        # If an authority has signed the server's certificate, give that of the authority, and check the host name.
        authenticate %s
        check-hostname false
      </ssl>
`

// clientAddress returns the address for a client on this host, and what to change in it, if anything.
func clientAddress(listen zeo.ListenOptions) (address, note string) {
	if listen.Network == "unix" {
		return site.Absolute(listen.Address), ""
	}

	host, port, _ := net.SplitHostPort(listen.Address)
	if net.ParseIP(host).IsUnspecified() {
		host = "127.0.0.1"
		note = "On another host, replace 127.0.0.1 with the name of this one."
	}
	if port == "0" {
		port = "PORT"
		note = strings.TrimSpace(note + " For PORT, give the port that the log shows next.")
	}
	return net.JoinHostPort(host, port), note
}

// rootDatabase returns the index of the database that is mounted at /. Only the site's zope.conf has the mount points,
// so this follows the usual names: main in Zope, and 1 in ZEO.
func rootDatabase(databases []Database) int {
	if i := slices.IndexFunc(databases, func(d Database) bool { return d.DB.Name == "main" }); i >= 0 {
		return i
	}
	return max(0, slices.IndexFunc(databases, func(d Database) bool { return d.StorageName == "1" }))
}

// sampledRecords is how many records usesZlibStorage reads. zc.zlibstorage leaves only small ones uncompressed.
const sampledRecords = 1000

// usesZlibStorage reports whether zc.zlibstorage has compressed one of the last records of a Data.fs. It returns false
// for a file that cannot be read: the clients report that.
func usesZlibStorage(ctx context.Context, data string) bool {
	file, closer, err := filestorage.Open(data)
	if err != nil {
		return false
	}
	defer closer.Close()
	committed, err := file.LastCommit(ctx)
	if err != nil {
		return false
	}

	sampled := 0
	for t, err := range file.Backwards(committed.End) {
		if err != nil {
			return false
		}
		for r, err := range t.Records() {
			sampled++
			if err != nil || sampled > sampledRecords {
				return false
			}

			var mark [2]byte
			_, _ = file.Data(r).ReadAt(mark[:], 0) // a record may have no data
			if string(mark[:]) == ".z" {
				return true
			}
		}
	}
	return false
}

// confValue returns a text as a value of ZConfig, which substitutes after a dollar sign.
func confValue(text string) string { return strings.ReplaceAll(text, "$", "$$") }
