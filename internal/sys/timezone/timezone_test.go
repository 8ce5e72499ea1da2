package timezone

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestASiteHasOnlyNamesThatMeanTheSameOnEveryHost(t *testing.T) {
	for name, want := range map[string]string{"Europe/Berlin": "Europe/Berlin", "america/new_york": "America/New_York",
		"utc": "UTC"} {
		zone, err := Load(name)
		require.NoError(t, err)
		require.Equal(t, want, zone.String())
	}
	for _, name := range []string{"", "Local", "localtime", "Europe/Berln", "Europe", "+01:00", "../UTC", "CEST"} {
		_, err := Load(name)
		require.ErrorContains(t, err, "is no time zone", name)
	}
}

// fixedZoneFile returns a file of the zone database for a zone that is always so many hours east of UTC.
func fixedZoneFile(hours uint32) []byte {
	b := append([]byte("TZif"), make([]byte, 16+4*4)...)
	for _, n := range []uint32{1, 4, hours * 3600} { // one type, the length of its name, its offset
		b = binary.BigEndian.AppendUint32(b, n)
	}
	return append(b, "\x00\x00XYZ\x00"...)
}

func TestTheZoneOfAHost(t *testing.T) {
	const unset = "unset"
	for name, c := range map[string]struct {
		tz, link, label, want string
		file                  []byte
	}{
		"TZ comes first":         {tz: ":Asia/Tokyo", link: "/usr/share/zoneinfo/Europe/Berlin", want: "Asia/Tokyo"},
		"an empty TZ is UTC":     {link: "/usr/share/zoneinfo/Europe/Berlin", want: "UTC"},
		"a rule has no name":     {tz: "CET-1CEST,M3.5.0,M10.5.0/3"},
		"a link beats the label": {tz: unset, link: "../zoneinfo/posix/Asia/Tokyo", label: "UTC", want: "Asia/Tokyo"},
		"UTC has one spelling":   {tz: unset, link: "/usr/share/zoneinfo/Etc/UTC", want: "UTC"},
		"no file means UTC":      {tz: unset, label: "Asia/Tokyo", want: "UTC"},
		"a copy has a label":     {tz: unset, file: fixedZoneFile(9), label: "Asia/Tokyo\n", want: "Asia/Tokyo"},
		"the label is outdated":  {tz: unset, file: fixedZoneFile(9), label: "Etc/UTC\n"},
	} {
		t.Run(name, func(t *testing.T) {
			etc := t.TempDir()
			t.Setenv("TZ", c.tz)
			if c.tz == unset {
				require.NoError(t, os.Unsetenv("TZ"))
			}
			require.NoError(t, os.WriteFile(filepath.Join(etc, "timezone"), []byte(c.label), 0o600))
			if c.link != "" {
				require.NoError(t, os.Symlink(c.link, filepath.Join(etc, "localtime")))
			} else if c.file != nil {
				require.NoError(t, os.WriteFile(filepath.Join(etc, "localtime"), c.file, 0o600))
			}

			zone, err := ofHost(etc)
			require.Equal(t, c.want, zone)
			require.Equal(t, c.want == "", err != nil, err)
		})
	}
}
