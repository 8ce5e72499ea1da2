package units

import (
	"errors"
	"math"
	"strconv"
	"strings"
)

// ParseBytes parses a number of bytes, or of bytes a second, from 1 to 2^50. 500K, 10Gi and "16 MiB" are in powers of
// 1024; "10 GB" and 2MB/s are in powers of 1000.
func ParseBytes(text string) (int64, error) {
	number, written := cutNumber(strings.TrimSpace(text))
	written, isRate := strings.CutSuffix(written, "/s")
	unit, power := strings.ToLower(written), 0
	if unit != "" {
		if power = strings.IndexByte("kmgt", unit[0]) + 1; power > 0 {
			unit = unit[1:]
		}
	}
	n, err := strconv.ParseFloat(number, 64)
	switch {
	case unit == "%":
		return 0, errors.New("a percentage is not possible here: give a number of bytes, such as 500M or 20G")
	case unit == "bit", unit == "bps",
		unit == "b" && strings.HasSuffix(written, "b") && (isRate || written != strings.ToLower(written)):
		return 0, errors.New("the unit could be bits or bytes: give bytes, with a capital B, such as 2MB")
	case err == nil && (unit == "b" || unit == "byte" || unit == "bytes"):
		n *= math.Pow(1000, float64(power))
	case err == nil && (unit == "" || unit == "ib" || unit == "i" && power > 0):
		n *= math.Pow(1024, float64(power))
	default:
		return 0, errors.New("not a number of bytes, such as 500K, 16MiB or 2MB/s")
	}
	if n < 1 || n > 1<<50 {
		return 0, errors.New("not between 1 and 2^50")
	}
	return int64(n), nil
}

// ParsePercent parses a whole number, with or without "%".
func ParsePercent(text string) (int, error) {
	number, hasSign := strings.CutSuffix(strings.TrimSpace(text), "%")
	base := 0 // as for every other number of an option
	if hasSign {
		base = 10
	}
	n, err := strconv.ParseInt(strings.TrimSpace(number), base, strconv.IntSize)
	if err != nil {
		return 0, errors.New("give a whole percentage, such as 50%")
	}
	return int(n), nil
}

// ParseSwitch parses true, yes and on, or their opposites, in any letter case, and all that strconv.ParseBool does.
func ParseSwitch(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "1", "yes", "y", "on":
		return true, nil
	case "false", "f", "0", "no", "n", "off":
		return false, nil
	}
	return false, errors.New("give true or false, yes or no, on or off")
}
