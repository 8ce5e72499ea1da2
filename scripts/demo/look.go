package main

import (
	"os"
	"path/filepath"
	"strings"

	"zodbrepl/filestorage"
	"zodbrepl/fixtures"
	"zodbrepl/restore/browse/graph/graphtest"
)

func (d *demo) look() {
	d.title("A folder as it was, and one file back")
	d.tell("A small site has a folder with a page and a file, stored as Plone stores them. An " +
		"editor deletes the file, and a pack removes that history from Data.fs.")
	const folder, page, contract, file filestorage.OID = 1, 2, 3, 4
	const backup, text = "zodbrepl backup -f site/Data.fs -r site/backups", "Payment is due within 30 days.\n"
	must := func(err error) {
		if err != nil {
			d.failf("%v", err)
		}
	}
	must(os.MkdirAll(filepath.Join(d.dir, "site/backups"), 0o777))
	site, err := fixtures.Create(filepath.Join(d.dir, "site/Data.fs"), fixtures.Options{})
	must(err)
	defer site.Close()
	uploaded, err := site.Commit("author", "", graphtest.Mapping(0, "docs", folder),
		graphtest.SmallTree(folder, "contract.txt", contract, "welcome", page),
		graphtest.Item(page, "portal_type", "Document", "title", "Welcome"),
		graphtest.Item(contract, "portal_type", "File", "title", "Contract", "file", file),
		graphtest.Object(file, "plone.namedfile.file\nNamedFile",
			graphtest.Dict{"contentType", "text/plain", "_size", len(text), "_data", text}))
	must(err)
	deleted, err := site.Commit("editor", "", graphtest.SmallTree(folder, "welcome", page))
	must(err)
	d.run(0, backup)
	must(site.Pack(deleted))
	d.run(0, backup)

	const from = " -r site/backups --scratch ."
	d.check(strings.Contains(d.run(0, "zodbrepl ls /docs --at "+uploaded.String()+from), "contract.txt"),
		"the folder had the file then")
	d.check(strings.Contains(d.run(0, "zodbrepl ls /docs --deleted"+from), "by editor"),
		"the backups know who deleted it")
	d.run(0, "zodbrepl dump /docs/contract.txt -o contract.txt"+from)
	d.check(d.run(0, "cat contract.txt") == text, "the file is back, byte for byte")
}
