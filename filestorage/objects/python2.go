package objects

import "encoding/binary"

// NeedsPython2 reports whether the record of the last successful Parse has a str of Python 2 that is not ASCII. ZODB
// on Python 3 cannot load such a record, even if the str is an oid or the state of a datetime.
func (p *Parser) NeedsPython2() bool { return p.hasStr8 }

func isASCII(b []byte) bool {
	var all uint64
	if len(b) < 8 {
		for _, c := range b {
			all |= uint64(c)
		}
		return all < 0x80
	}
	all = binary.LittleEndian.Uint64(b[len(b)-8:])
	for ; len(b) > 8; b = b[8:] {
		all |= binary.LittleEndian.Uint64(b)
	}
	return all&0x8080808080808080 == 0
}

// hasHighEscape reports whether the repr of a str has one of the escapes \x80 to \xff.
func hasHighEscape(b []byte) bool {
	for i := 0; i+2 < len(b); i++ {
		if b[i] != '\\' {
			continue
		}
		if i++; b[i] == 'x' && b[i+1] >= '8' {
			return true
		}
	}
	return false
}
