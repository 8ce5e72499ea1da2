package objects

import (
	"fmt"
	"strings"
	"testing"

	"github.com/klauspost/compress/zlib"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"zodbrepl/filestorage/pickle"
)

// parsed is a result of Parse that outlives the next one. A reference is "OID [CLASS] [weak] [in DATABASE]".
type parsed struct {
	class      string
	references []string
}

func parse(p *Parser, data string) (got parsed, err error) {
	class, err := p.Parse([]byte(data), func(r Reference) {
		s := strings.TrimSpace(fmt.Sprintf("%x %s", uint64(r.OID), r.Class))
		if r.Weak {
			s += " weak"
		}
		if r.Database != nil {
			s += " in " + string(r.Database)
		}
		got.references = append(got.references, s)
	})
	got.class = class.String()
	return got, err
}

var (
	named  = tuple(text("shop"), text("Item"))
	global = text4("shop") + "\x94" + text4("Item") + "\x94\x93\x94" // fills the memo from 0 to 2
)

var classes = []struct{ name, data, class string }{
	{"a global is the class", record(item, "N"), "shop.Item"},
	{"a global may have arguments", record(tuple(item, tuple("K\x01")), "N"), "shop.Item"},
	{"arguments are no class", record(tuple(item, tuple(text("a"), text("b"))), "N"), "shop.Item"},
	{"a module and a name may have arguments", record(tuple(named, tuple("K\x01")), "N"), "shop.Item"},
	{"a module and a name may have None", record(tuple(named, "N"), "N"), "shop.Item"},
	{"Python 2 names it in its own strings", tuple(tuple(str2("shop"), str2("Item")), "N") + ".N.", "shop.Item"},
	{"protocol 4 names it on the stack", "\x80\x04" + framed(global+".") + "\x80\x04N.", "shop.Item"},
	{"protocol 4 may add arguments", "\x80\x04" + global + ")\x86.\x80\x04N.", "shop.Item"},
	{"a name need not be ASCII", record("cläden\nStück\n", "N"), "läden.Stück"},
	{"a class that is itself an object has no name", record(id(1)+"Q", "N"), ""},
	{"a class from the registry of extensions has no name", record("\x82\x01", "N"), ""},
}

func TestTheClassOfARecord(t *testing.T) {
	for _, c := range classes {
		t.Run(c.name, func(t *testing.T) {
			got, err := parse(new(Parser), c.data)
			require.NoError(t, err)
			assert.Equal(t, c.class, got.class)
		})
	}
}

func TestTheNameOfAClassIsShortAndValidText(t *testing.T) {
	long := strings.Repeat("x", 200)
	assert.Equal(t, long+"."+long, Class{[]byte(long + "y"), []byte(long + "y")}.String())
	assert.Equal(t, "shop.St\uFFFDck", Class{[]byte("shop"), []byte("St\xfcck")}.String())
}

func TestOnlyTheBlobOfZODBIsABlob(t *testing.T) {
	assert.True(t, Class{[]byte("ZODB.blob"), []byte("Blob")}.IsBlob())
	assert.False(t, Class{[]byte("shop"), []byte("Blob")}.IsBlob())
	assert.False(t, Class{[]byte("ZODB.blob"), []byte("BlobFile")}.IsBlob())
}

// want is the references, separated by commas.
var references = []struct{ name, data, want string }{
	{"an oid alone is strong", state(id(7) + "Q"), "7"},
	{"an oid has 64 bits", state(id(0xfedcba9876543210) + "Q"), "fedcba9876543210"},
	{"an oid may have a global", state(strong(7)), "7 shop.Item"},
	{"an oid may have a module and a name", state(tuple(id(7), named) + "Q"), "7 shop.Item"},
	{"an oid may have a class that is an object", state(tuple(id(7), id(8)+"Q") + "Q"), "8, 7"},
	{"an oid in a list is weak", state("]" + id(7) + "aQ"), "7 weak"},
	{"w is weak", state(weak(7)), "7 weak"},
	{"w may have a database", state(list(text("w"), tuple(id(7), text("other"))) + "Q"), "7 weak in other"},
	{"n has a database", state(foreign(7)), "7 in other"},
	{"m has a database and a class",
		state(list(text("m"), tuple(text("other"), id(7), item)) + "Q"), "7 shop.Item in other"},
	{"a database without a name is another one", state(list(text("n"), tuple(text(""), id(7))) + "Q"), "7 in "},
	{"a list may be built at once", state("(" + text("w") + tuple(id(7)) + "lQ"), "7 weak"},
	{"they keep their order and repetitions", state(list(id(9)+"Q", id(7)+"Q", id(9)+"Q")), "9, 7, 9"},
	{"the arguments of the class may have some", record(tuple(item, tuple(id(8)+"Q")), id(7)+"Q"), "8, 7"},
	{"the state shares the memo of the class", record(item+"q\x00", id(7)+"h\x00\x86Q"), "7 shop.Item"},
	{"an oid may come from the memo", state(list(id(7)+"r"+le32(300)+"Q", "j"+le32(300)+"Q")), "7, 7"},
	{"what only looks like one is none", state(list(tuple(id(7), item), text(strong(7)))), ""},
	{"Python 2 writes an oid as a str", item + "q\x01." + tuple(str2(raw(0xff80)), "h\x01") + "Q.", "ff80 shop.Item"},
	{"Python 2 writes the form and the database as a str",
		item + "." + list(str2("n"), tuple(str2("other"), str2(raw(7)))) + "Q.", "7 in other"},
	{"an oid that is ASCII may be a text", state(text(raw(7)) + "Q"), "7"},
	{"protocol 1 encodes an oid in Latin-1",
		item + "." + tuple(latin1("\x00\x00\x00\x00\x00\x00\u00ff\u0080"), item) + "Q.", "ff80 shop.Item"},
	{"protocol 2 has short tuples",
		"\x80\x02" + item + ".\x80\x02" + latin1(raw(7)) + item + "\x86Q.", "7 shop.Item"},
	{"protocol 4 has frames, and numbers the memo itself",
		"\x80\x04" + framed(global+".") + "\x80\x04" + framed(id(7)+"\x94h\x02\x86\x94Q."), "7 shop.Item"},
	{"protocol 5 has arrays of bytes", state5(list("\x96"+le64(2)+"Q.", strong(7))), "7 shop.Item"},
	{"compression does not hide them", compressed(state(strong(7))), "7 shop.Item"},
}

func TestTheReferencesOfARecord(t *testing.T) {
	for _, c := range references {
		t.Run(c.name, func(t *testing.T) {
			got, err := parse(new(Parser), c.data)
			require.NoError(t, err)
			assert.Equal(t, "shop.Item", got.class)
			assert.Equal(t, c.want, strings.Join(got.references, ", "))

			_, err = new(Parser).Parse([]byte(c.data), nil)
			assert.NoError(t, err, "without a callback")
		})
	}
}

// Each leaves one value on the stack.
var values = []struct{ name, ops string }{
	{"constants and binary numbers",
		tuple("N\x88\x89K\x01M\x01\x02J1234G12345678", "\x8a\x01\xff", "\x8b"+le32(2)+"QQ")},
	{"numbers in digits", tuple("I01\nI-5\nL-12345678901234567890L\nL5\nF-1.5e+300\nFinf\nFnan\n")},
	{"strings in lines", tuple("S'a\\n'\n", "S\"'\"\n", "V\\u20ac\n")},
	{"strings of Python 2 in any encoding", tuple(str2("\xfc\xdf"), "T"+le32(1)+"\xff")},
	{"bytes and texts with long lengths", tuple("B"+le32(1)+"\xff", "\x8e"+le64(1)+"\xff", "\x8d"+le64(2)+"ü")},
	{"lone surrogates", text("a\xed\xa0\x80\uFFFD\xed\xbf\xbf")},
	{"tuples of each length", ")\x85N\x86NN\x87"},
	{"lists that grow in batches", list(text("a")) + "(NNe" + "(NNe" + "Na"},
	{"dicts", tuple("}NNs(K\x01]"+tuple("N", ")")+"}u", "(NNd")},
	{"sets, also as keys if they are frozen", "}(N\x91\x8f(NN\x90s"},
	{"a list that holds itself", "]q\x05h\x05a"},
	{"a tuple that holds itself", tuple("]q\x05h\x05\x85q\x06a0h\x06", "(]q\x07h\x07\x85q\x08a1h\x08")},
	{"a mark that is popped", "(0N"},
	{"a duplicate", "N2\x86"},
	{"a memo in digits", tuple("Np12\ng12\n")},
	{"instances with a state", tuple(item+")R}b", item+")\x81}b", item+")}\x92}b")},
	{"instances with items, whose keys may be anything", item + ")RNa(NNe]Ns(NNu(N\x90"},
	{"instances of classes without a base", tuple("("+item+"No}b", "(Nishop\nItem\n}b")},
	{"a call of what a call returns", item + ")R)R"},
	{"a call whose arguments are a named tuple", item + folder + "NN\x86\x81R"},
	{"extensions", tuple("\x82\x01)R", "\x83\x01\x01", "\x84"+le32(1))},
	{"a buffer that is read only", "\x96" + le64(0) + "\x98"},
}

func TestAnyValueIsWalked(t *testing.T) {
	for _, c := range values {
		t.Run(c.name, func(t *testing.T) {
			got, err := parse(new(Parser), state5(c.ops+strong(7)+"\x86"))
			require.NoError(t, err)
			assert.Equal(t, []string{"7 shop.Item"}, got.references)
		})
	}
}

var unreadable = []struct {
	name, data string
	want       error
}{
	{"it is empty", "", pickle.ErrTruncated},
	{"it has one pickle", item + ".", pickle.ErrTruncated},
	{"a length leads past its end", state("B" + le32(1<<31-1)), pickle.ErrTruncated},
	{"a frame leads past its end", state5("\x95" + le64(3) + "N"), pickle.ErrTruncated},
	{"it is zeros", "\x00\x00\x00\x00", pickle.ErrOpcode},
	{"an opcode is unknown", state5("\xff"), pickle.ErrOpcode},
	{"an opcode is newer than the protocol", state("N\x94"), pickle.ErrOpcode},
	{"an opcode has the protocol of the other pickle", "\x80\x04" + item + ".N\x94.", pickle.ErrOpcode},
	{"the protocol is unknown", "\x80\x06" + item + ".N.", errProtocol},

	{"an int has letters", state("I1x2\n"), errNumber},
	{"an int has no digits", state("I-\n"), errNumber},
	{"a long has two signs", state("L1-2L\n"), errNumber},
	{"a float has letters", state("Fraction\n"), errNumber},
	{"a place in the memo has letters", state("Npx\n"), errNumber},
	{"a string has no quotes", state("Sabca\n"), errQuotes},
	{"a string has one quote", state("S'\n"), errQuotes},
	{"a text is not UTF-8", state(text("\xfc")), errUnicode},
	{"a text ends within a surrogate", state(text("\xed\xa0")), errUnicode},
	{"a surrogate has a wrong end", state(text("\xed\xa0a")), errUnicode},
	{"a global is not UTF-8", state("cshop\n\xfc\n"), errUnicode},
	{"a value is past the memo", state("h\x00"), errMemo},
	{"a value is in a gap of the memo", state("Nq\x02h\x01\x86"), errMemo},

	{"a pickle has no value", state(""), errStack},
	{"a pickle has two values", state("NN"), errStack},
	{"a mark is left", state("N("), errStack},
	{"a mark is missing", state("Nt"), errStack},
	{"a value is missing", state("N\x86"), errStack},
	{"a value is behind a mark", state("N(\x85t"), errStack},
	{"nothing is saved", state("q\x00N"), errStack},
	{"nothing is popped", state("0N"), errStack},
	{"a tuple is appended to", state(")Na"), errStack},
	{"a dict is appended to", state("}Na"), errStack},
	{"a list gets a key", state("]NNs"), errStack},
	{"a list is added to like a set", state5("](N\x90"), errStack},
	{"a key has no value", state("}(NNNu"), errStack},
	{"a key of an instance has no value", state(item + ")R(Nu"), errStack},
	{"a key of a new dict has no value", state("(Nd"), errStack},
	{"a key is a list", state("}]Ns"), errKey},
	{"a key has a dict deep inside", state("}N}\x85\x86Ns"), errKey},
	{"a set has a set", state5("\x8f(\x8f\x90"), errKey},
	{"a frozen set has a list", state5("(]\x91"), errKey},
	{"a number is called", state("K\x01)R"), errStack},
	{"the class of an instance is a number", state("(K\x01No"), errStack},
	{"an instance has no class", state("(o"), errStack},
	{"arguments are a list", state(item + "]R"), errStack},
	{"a dict gets a state", state("}}b"), errStack},
	{"a global is named by numbers", state5("K\x01K\x02\x93"), errStack},
	{"a buffer is outside the pickle", state5("\x97"), errStack},

	{"a reference is missing", state("Q"), errStack},
	{"a reference is a number", state("K\x07Q"), errReference},
	{"an oid is too short", state("C\x071234567Q"), errReference},
	{"an oid is too long", state("C\x09123456789Q"), errReference},
	{"an oid is not Latin-1", state(latin1("1234567\u0100") + "Q"), errReference},
	{"a reference has three items", state(tuple(id(7), item, "N") + "Q"), errReference},
	{"a reference is an empty list", state("]Q"), errReference},
	{"a form is unknown", state(list(text("x"), tuple(id(7))) + "Q"), errReference},
	{"m has no class", state(list(text("m"), tuple(text("other"), id(7))) + "Q"), errReference},
	{"a database is a number", state(list(text("w"), tuple(id(7), "K\x01")) + "Q"), errReference},

	{"it is marked as compressed, and is not", ".z" + state("N"), zlib.ErrHeader},
	{"its checksum is wrong", strings.TrimSuffix(compressed(""), "\x01") + "\x02", zlib.ErrChecksum},
	{"what was compressed is damaged", compressed(garbage), pickle.ErrOpcode},
	{"a dot without a letter marks no transform", ".Z" + state("N"), errStack},
}

func TestARecordIsUnreadableIf(t *testing.T) {
	for _, c := range unreadable {
		t.Run(c.name, func(t *testing.T) {
			_, err := parse(new(Parser), c.data)
			assert.ErrorIs(t, err, c.want)
			assert.NotErrorIs(t, err, ErrNotExamined)
		})
	}
	t.Run("the first pickle is no class", func(t *testing.T) {
		for _, first := range []string{"N", "}", "]", text("shop.Item")} {
			_, err := parse(new(Parser), record(first, "N"))
			assert.EqualError(t, err, "the first pickle is not a class")
		}
	})
	t.Run("it is cut off anywhere", func(t *testing.T) {
		for _, c := range references {
			for n := range len(c.data) {
				_, err := parse(new(Parser), c.data[:n])
				require.Error(t, err, "%q", c.data[:n])
				require.NotErrorIs(t, err, ErrNotExamined)
			}
		}
	})
}

func TestAnUnreadableStateHasAPositionAndLeavesTheClassKnown(t *testing.T) {
	got, err := parse(new(Parser), garbage)
	assert.EqualError(t, err, fmt.Sprintf("at byte %d of its pickles: unknown pickle opcode", len(garbage)-1))
	assert.Equal(t, "shop.Item", got.class)
}

var unexamined = []struct{ name, data, why string }{
	{"it is encrypted", ".e\x01\x02", "a storage wrapper has transformed it (.e)"},
	{"it is in hex", ".h8003", "a storage wrapper has transformed it (.h)"},
	{"a reference has protocol 0", item + ".P1234\n.", "it has a reference of protocol 0"},
	{"an oid is the result of a call", state(item + ")RQ"), "only Python can compute one of its references"},
}

func TestARecordIsNotExaminedIf(t *testing.T) {
	for _, c := range unexamined {
		t.Run(c.name, func(t *testing.T) {
			_, err := parse(new(Parser), c.data)
			assert.ErrorIs(t, err, ErrNotExamined)
			assert.EqualError(t, err, "not examined: "+c.why)
		})
	}
}

func TestARecordIsExaminedUpToMaxRecord(t *testing.T) {
	var p Parser
	for _, size := range []int{1<<20 - 1, 1 << 20, 1<<20 + 1, MaxRecord, MaxRecord + 1, 100} {
		plain := sized(size, 7)
		for form, data := range map[string]string{"plain": plain, "compressed": compressed(plain)} {
			got, err := parse(&p, data)
			if size > MaxRecord {
				assert.ErrorIs(t, err, ErrNotExamined, form)
			} else if assert.NoError(t, err, "%d bytes, %s", size, form) {
				assert.Equal(t, []string{"7 shop.Item"}, got.references)
			}
		}
	}
}

func TestDecompressionStopsAtMaxRecord(t *testing.T) {
	var p Parser
	_, err := parse(&p, compressed(sized(3*MaxRecord, 7)))
	assert.EqualError(t, err, "not examined: it is larger than 16 MiB")
	assert.Less(t, p.inflated.Cap(), MaxRecord*5/4)
}

func TestARecordIsExaminedUpToMaxValues(t *testing.T) {
	for name, ops := range map[string]func(n int) string{
		"on the stack":   func(n int) string { return tuple(strings.Repeat("N", n)) },
		"of marks":       func(n int) string { return strings.Repeat("(", n) + strings.Repeat("1", n) + "N" },
		"in the memo":    func(n int) string { return "N" + strings.Repeat("\x94", n) },
		"as a memo's id": func(n int) string { return "Nr" + le32(n-1) },
		"in tuples":      func(n int) string { return ")" + strings.Repeat("\x85", n) },
	} {
		t.Run(name, func(t *testing.T) {
			var p Parser
			_, err := parse(&p, state5(ops(maxValues+1)))
			assert.ErrorIs(t, err, errTooMany)
			assert.ErrorIs(t, err, ErrNotExamined)
			_, err = parse(&p, state5(ops(maxValues)))
			assert.NoError(t, err)
		})
	}
	t.Run("but a list that grows in batches may be longer", func(t *testing.T) {
		batch := "(" + strings.Repeat("N", 1000) + "e"
		_, err := parse(new(Parser), state("]"+strings.Repeat(batch, maxValues/1000+1)))
		assert.NoError(t, err)
	})
}

func FuzzParse(f *testing.F) {
	var seeds []string
	for _, c := range classes {
		seeds = append(seeds, c.data)
	}
	for _, c := range references {
		seeds = append(seeds, c.data)
	}
	for _, c := range values {
		seeds = append(seeds, state5(c.ops))
	}
	for _, c := range unreadable {
		seeds = append(seeds, c.data)
	}
	for _, c := range unexamined {
		seeds = append(seeds, c.data)
	}
	for i, data := range seeds {
		f.Add([]byte(seeds[max(i-1, 0)]), []byte(data))
	}
	f.Add([]byte(state("Nq\x00")), []byte(state("h\x00")))
	f.Add([]byte(state5("N\x94")), []byte(state5("N\x94h\x00\x86")))
	f.Add([]byte(".z\x00\x00"), []byte(compressed(state("N"))))

	f.Fuzz(func(t *testing.T, before, data []byte) {
		want, wantErr := parse(new(Parser), string(data))
		var reused Parser
		_, _ = reused.Parse(before, nil)
		got, err := parse(&reused, string(data))
		require.Equal(t, want, got)
		require.Equal(t, fmt.Sprint(wantErr), fmt.Sprint(err))
	})
}

func TestARecordThatAnotherWrapperHasTransformedBeforeItsCompressionIsNotExamined(t *testing.T) {
	for _, inner := range []string{".h8003", compressed(state("N"))} {
		_, err := new(Parser).Parse([]byte(compressed(inner)), nil)
		require.ErrorIs(t, err, ErrNotExamined)
	}
}
