package display

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/internal/catalog"
)

// UnknownName stands for the structure of a replica of which not even that is left.
const UnknownName = "unknown"

// Name quotes a name unless it is one printable word that cannot be taken for the catalog.
func Name(name string) string {
	if quoted := strconv.Quote(name); len(quoted) != len(name)+2 || strings.Contains(name, " ") || name == "catalog" {
		return quoted
	}
	return name
}

// GroupName is a structure's ID, or "catalog".
func GroupName(structure string) string {
	if structure == catalog.ID.String() {
		return "catalog"
	}
	return structure
}

// Named is a name as it follows an ID, or empty.
func Named(name string) string {
	if name == "" {
		return ""
	}
	return " (" + strconv.Quote(name) + ")"
}

// Number returns "-" for an unknown feature level or lag.
func Number[N uint32 | uint64](n *N) string {
	if n == nil {
		return "-"
	}
	return strconv.FormatUint(uint64(*n), 10)
}

// Known returns "?" for an unknown data center or address.
func Known(place string) string { return cmp.Or(Printable(place), "?") }

// Timestamp returns a time in UTC, to the second.
func Timestamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05Z") }

// MemberKind returns "voter" or "learner".
func MemberKind(voter bool) string {
	if voter {
		return "voter"
	}
	return "learner"
}
