package main

import (
	"errors"
	"flag"
	"strconv"
	"time"

	"github.com/copycat-replication/copycat/internal/node/config/setting"
)

// These errors say what a flag takes. They omit the value, which may have been meant as a secret operand.
var (
	errNotInteger  = errors.New("expected a whole number")
	errNotUnsigned = errors.New("expected a whole number that is not negative")
	errNotDuration = errors.New("expected a duration with a unit, such as 30s")
	errNotBool     = errors.New("expected true or false")
	errNotSize     = errors.New("expected a size such as 6MiB, or a number of bytes")
)

// expectation says what one of the flag package's own types takes, for which that package only reports "parse error".
func expectation(f *flag.Flag) string {
	if getter, ok := f.Value.(flag.Getter); ok {
		switch getter.Get().(type) {
		case bool:
			return errNotBool.Error()
		case time.Duration:
			return errNotDuration.Error()
		case uint, uint64:
			return errNotUnsigned.Error()
		}
	}
	return errNotInteger.Error()
}

// sizeValue is a flag for a number of bytes, with the units of a node's settings.
type sizeValue int

// String implements flag.Value.
func (s *sizeValue) String() string { return strconv.Itoa(int(*s)) }

// Get makes setting.ParseCommandLine refuse an ambiguous leading zero.
func (s *sizeValue) Get() any { return int(*s) }

// Set also reads Go's syntax for integers, such as 0x200000, as release 0.13 does.
func (s *sizeValue) Set(text string) error {
	if n, err := strconv.ParseInt(text, 0, strconv.IntSize); err == nil {
		*s = sizeValue(n)
		return nil
	}
	if setting.Size("", (*int)(s), "").Parse(text) != nil {
		return errNotSize
	}
	return nil
}
