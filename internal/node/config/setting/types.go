package setting

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/copycat-replication/copycat/internal/text/usertext"
)

// String is a setting for any text.
func String(name string, to *string, usage string) Setting {
	return Setting{Name: name, Usage: usage, Default: *to, Parse: func(text string) error {
		*to = text
		return nil
	}}
}

// Path is a setting for the path of a credential, which it makes absolute. An empty one is an error.
// A word that CheckPath refuses stays as it is, so that the caller can check the paths that it uses.
func Path(name string, to *string, usage string) Setting {
	return Setting{Name: name, Usage: usage, ignored: func(string) bool { return false }, Parse: func(text string) (err error) {
		switch {
		case text == "":
			return errors.New("the path is empty")
		case strings.Contains(text, "-----BEGIN"):
			return errors.New("expected a path, not PEM text")
		case CheckPath(text) != nil:
			*to = text
			return nil
		}
		*to, err = filepath.Abs(ExpandHome(text))
		return err
	}}
}

// Bool is a setting whose flag needs no value.
func Bool(name string, to *bool, usage string) Setting {
	s := typed(name, to, usage, "true or false", func(text string) (bool, error) {
		switch text = strings.ToLower(text); text {
		case "yes", "on":
			return true, nil
		case "no", "off":
			return false, nil
		}
		return strconv.ParseBool(text)
	})
	s.isBool = true
	return s
}

// Duration is a setting for a time with a unit.
func Duration(name string, to *time.Duration, usage string) Setting {
	return typed(name, to, usage, "a duration such as 30s", usertext.Duration)
}

// Port is a setting for a port number.
func Port(name string, to *int, usage string) Setting {
	return typed(name, to, usage, "a port from 0 to 65535", func(text string) (int, error) {
		return narrow[int](parseUint(text, 16))
	})
}

type integer interface{ int | int64 | uint32 | uint64 }

// Number is a setting for an integer that is not negative.
func Number[T integer](name string, to *T, usage string) Setting {
	return typed(name, to, usage, "a non-negative integer", func(text string) (T, error) {
		return narrow[T](parseUint(text, 64))
	})
}

// Size is a setting for a number of bytes with an optional unit.
func Size[T integer](name string, to *T, usage string) Setting {
	return typed(name, to, usage, expectedSize, parseSize[T])
}

// Bandwidth is a setting for bytes per second. It refuses a unit that may mean bits, in which networks are measured.
func Bandwidth[T integer](name string, to *T, usage string) Setting {
	return typed(name, to, usage, expectedSize, func(text string) (T, error) {
		match := bitUnit.FindStringSubmatch(text)
		if match == nil {
			return parseSize[T](text)
		}
		number, err := strconv.ParseFloat(match[1], 64)
		if err != nil {
			return 0, err
		}
		unit := strings.Replace(strings.ToUpper(match[2]), "I", "i", 1) + "B"
		return 0, usertext.Ambiguous(fmt.Sprintf("%s may mean bits, and the setting takes bytes per second: write %s for bytes, or %s for as many bits",
			usertext.Quote(text), match[1]+unit, strconv.FormatFloat(number/8, 'f', -1, 64)+unit))
	})
}

const expectedSize = "a size such as 64MiB"

// bitUnit captures the number and the unit's prefix of a text such as 100Mb, 1Gbit/s or 100Mbps.
var bitUnit = regexp.MustCompile(`^([\d.]+)\s*((?i:[kmgt]i?)?)(?:b|(?i:bits?))(?:ps|/s)?$`)

func parseSize[T integer](text string) (T, error) {
	if strings.Contains(text, ",") { // humanize would read 1,5MB as 15MB
		return 0, strconv.ErrSyntax
	}
	n, err := humanize.ParseBytes(text)
	switch {
	case err != nil:
	case thousands.MatchString(text):
		digits := strings.Replace(text, ".", "", 1)
		err = usertext.Ambiguous(fmt.Sprintf("%s is ambiguous: write %s or %d", text, digits, n))
	case fractionOfBytes.MatchString(text):
		err = usertext.Ambiguous(fmt.Sprintf("%s has a fraction of a byte: add a unit such as MiB or GiB, or write %d", usertext.Quote(text), n))
	}
	return narrow[T](n, err)
}

// thousands matches a number whose point may separate thousands, since bytes have no fractions.
var thousands = regexp.MustCompile(`^[1-9]\d{0,2}\.\d{3}$`)

// fractionOfBytes matches a number that lacks its unit, such as 1.5. From five digits on, the number is a
// computed count of bytes, such as 0.8 of a memory limit, and rounding it down gives what was meant.
var fractionOfBytes = regexp.MustCompile(`^\d{0,4}\.0*[1-9]\d*\s*[bB]?$`)

// parseUint reads Go's syntax for integers, in which a leading zero means octal.
func parseUint(text string, bits int) (uint64, error) {
	n, err := strconv.ParseUint(text, 0, bits)
	switch base10, notDecimal := strconv.ParseUint(text, 10, 64); {
	case notDecimal != nil:
	case err != nil: // such as 08080
		return strconv.ParseUint(text, 10, bits)
	case base10 != n:
		err = usertext.Ambiguous(fmt.Sprintf("the leading zero is ambiguous: write %d, or %d for the octal number", base10, n))
	}
	return n, err
}

// checkOctal returns a usertext.Ambiguous if v is one of the flag package's integers, and would read text as octal.
func checkOctal(v flag.Value, text string) error {
	if _, err := parseUint(strings.TrimLeft(text, "+-"), 64); isInteger(v) && usertext.IsAmbiguous(err) {
		return err
	}
	return nil
}

func isInteger(v flag.Value) bool {
	if getter, ok := v.(flag.Getter); ok {
		switch getter.Get().(type) {
		case int, int64, uint, uint64:
			return true
		}
	}
	return false
}

// ParseCommandLine is fs.Parse, except that the flag package's types read text as settings do: integers refuse a
// leading zero that changes their value, and durations also take days.
func ParseCommandLine(fs *flag.FlagSet, args []string) error {
	declared := map[*flag.Flag]flag.Value{}
	fs.VisitAll(func(f *flag.Flag) {
		declared[f] = f.Value
		switch {
		case isInteger(f.Value):
			f.Value = decimal{f.Value}
		case isDuration(f.Value):
			f.Value = withDays{f.Value}
		}
	})
	defer func() { // the usage text depends on the types
		for f, value := range declared {
			f.Value = value
		}
	}()
	return fs.Parse(args)
}

type decimal struct{ flag.Value }

// String implements flag.Value, also for the zero value, which the usage text asks.
func (d decimal) String() string {
	if d.Value == nil {
		return "0"
	}
	return d.Value.String()
}

// Set implements flag.Value.
func (d decimal) Set(text string) error { return cmp.Or(checkOctal(d.Value, text), d.Value.Set(text)) }

func isDuration(v flag.Value) (is bool) {
	if getter, ok := v.(flag.Getter); ok {
		_, is = getter.Get().(time.Duration)
	}
	return is
}

type withDays struct{ flag.Value }

// String implements flag.Value, also for the zero value, which the usage text asks.
func (w withDays) String() string {
	if w.Value == nil {
		return "0s"
	}
	return w.Value.String()
}

// Set implements flag.Value.
func (w withDays) Set(text string) error {
	if d, err := usertext.Duration(text); err == nil {
		text = d.String()
	}
	return w.Value.Set(text)
}

func narrow[T integer](n uint64, err error) (T, error) {
	if T(n) < 0 || uint64(T(n)) != n {
		return 0, strconv.ErrRange
	}
	return T(n), err
}

func typed[T comparable](name string, to *T, usage, expected string, parse func(string) (T, error)) Setting {
	s := Setting{Name: name, Usage: usage, Parse: func(text string) error {
		value, err := parse(strings.TrimSpace(text))
		switch {
		case errors.Is(err, strconv.ErrRange):
			return fmt.Errorf("%s is too large", usertext.Quote(text))
		case usertext.IsAmbiguous(err):
			return err
		case err != nil:
			return fmt.Errorf("%s is not %s", usertext.Quote(text), expected)
		}
		*to = value
		return nil
	}}
	if *to != *new(T) {
		s.Default = fmt.Sprint(*to)
	}
	return s
}
