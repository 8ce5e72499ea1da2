// Package netfs deals with the server of a directory that hosts share by NFS or CIFS: with the caching that it grants
// to readers, and with the users that it denies.
package netfs
