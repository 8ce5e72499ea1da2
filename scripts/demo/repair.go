package main

import "strings"

func (d *demo) repair() {
	const node = " -f bms2/Data.fs -r shared"
	d.title("A page of Data.fs is lost, noticed, and repaired")
	d.tell("The disk of bms2 zeroes a page in the middle of Data.fs, and nobody notices: the server has no reason " +
		"to read it. Later commits are not backed up yet. verify -f compares the live file with the hashes in the " +
		"log.")
	d.run(0, "grow -f bms2/Data.fs -count 5 -interval 5ms -abort 0 -pack 0 -seed 4")
	whole := string(d.read("bms2/Data.fs"))
	d.run(0, "dd if=/dev/zero of=bms2/Data.fs bs=4096 seek=3 count=1 conv=notrunc 2>/dev/null")
	d.check(strings.Contains(d.run(4, "zodbrepl verify"+node), "oid"),
		"it lists the range, and the transactions and objects in it")
	d.check(strings.Contains(d.run(0, "zodbrepl check"+node+" | head -1 | cut -c1-110"), "CRITICAL"),
		"the monitoring is alarmed until the damage is gone")
	d.tell("\nThe backups have every damaged byte. repair puts them back, and keeps the later commits:")
	d.run(0, "zodbrepl repair"+node)
	d.check(string(d.read("bms2/Data.fs")) == whole, "Data.fs is what it was, byte for byte")
	d.run(0, "zodbrepl check-fs --objects -f bms2/Data.fs")
	d.see("every object can be unpickled, and every reference leads to an object")
}
