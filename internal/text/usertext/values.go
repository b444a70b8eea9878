package usertext

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// What one error shows at most.
const maxQuoted, maxListed = 64, 20

// Shorten cuts text to at most n bytes and an ellipsis.
func Shorten(text string, n int) string {
	if len(text) <= n {
		return text
	}
	return strings.ToValidUTF8(text[:n], "") + "..."
}

// OneLine joins the lines of a message, such as that of errors.Join, with semicolons.
func OneLine(text string) string {
	return strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == '\n' || r == '\r' }), "; ")
}

// Quote quotes the beginning of a value for an error.
func Quote(text string) string { return strconv.Quote(Shorten(text, maxQuoted)) }

// Join is errors.Join for at most a screenful.
func Join(faults ...error) error {
	faults = slices.DeleteFunc(slices.Clone(faults), func(err error) bool { return err == nil })
	if more := len(faults) - maxListed; more > 1 { // the last line may as well name one
		faults = append(faults[:maxListed], fmt.Errorf("and %d more", more))
	}
	return errors.Join(faults...)
}

// Ambiguous is the error for a value with two likely meanings. It says how to write either.
type Ambiguous string

// Error returns the text.
func (a Ambiguous) Error() string { return string(a) }

// IsAmbiguous reports whether err is an Ambiguous.
func IsAmbiguous(err error) bool {
	_, is := errors.AsType[Ambiguous](err)
	return is
}

const quotes = "\"'`“”„‘’«»"

// Unquote removes the quotes around a key, which an environment file may have passed on.
func Unquote(text string) string { return strings.Trim(text, quotes) }

var (
	placeholder = regexp.MustCompile(`\$[{(A-Za-z_]|(^|[/\\])%[A-Za-z_]\w{2,}%|^%[A-Za-z]([/\\]|$)|\{\{.*\}\}`)
	otherHome   = regexp.MustCompile(`^~[a-z_][\w.-]*/`)
	quoted      = regexp.MustCompile("^[" + quotes + "].*[" + quotes + "]([/\\\\]|$)")
)

// Literal says what a value contains that a shell or template was meant to remove, or returns "".
func Literal(value string) string {
	switch {
	case placeholder.MatchString(value):
		return "a variable that nothing has expanded"
	case quoted.MatchString(value):
		return "quotes that nothing has removed"
	case strings.Contains(value, " # "), strings.Contains(value, "\t#"):
		return "a comment that nothing has removed"
	case strings.ContainsAny(value, "\u200b\ufeff"):
		return "an invisible character"
	}
	return ""
}

// LiteralPath is Literal for a path, in which a single quote or space at either end is a mistake too.
func LiteralPath(path string) string {
	switch what := Literal(path); {
	case what != "":
		return what
	case path != strings.Trim(path, `"“”`) || strings.HasPrefix(path, "'"):
		return "a stray quote"
	case otherHome.MatchString(path):
		return "a ~user that nothing has expanded"
	case path != strings.TrimSpace(path):
		return "white space at one end"
	}
	return ""
}

// IsOff reports whether a value is a word with which people switch a setting off.
func IsOff(value string) bool {
	return slices.Contains([]string{"false", "off", "no", "none"}, strings.ToLower(value))
}

// IsSwitch reports whether a value is a word with which people switch a setting on or off.
func IsSwitch(value string) bool {
	return IsOff(value) || slices.Contains([]string{"true", "on", "yes"}, strings.ToLower(value))
}
