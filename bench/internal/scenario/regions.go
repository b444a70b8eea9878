package scenario

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/copycat-replication/copycat/internal/text/suggest"
)

// region is a cloud region that can be emulated.
type region struct {
	name string
	// trips are typical round trips in milliseconds, to each region that comes earlier in knownRegions.
	trips []int
}

var knownRegions = []region{
	{"virginia", nil},
	{"ohio", []int{12}},
	{"oregon", []int{65, 50}},
	{"ireland", []int{70, 80, 120}},
	{"frankfurt", []int{90, 100, 140, 25}},
	{"tokyo", []int{150, 135, 100, 200, 225}},
	{"singapore", []int{215, 200, 165, 175, 160, 70}},
	{"sydney", []int{200, 190, 140, 255, 250, 105, 95}},
	{"saopaulo", []int{115, 125, 175, 175, 205, 260, 325, 310}},
}

// leastRegions is the number of voters, each of which needs its own region.
const leastRegions = 3

func regionNames() (names []string) {
	for _, r := range knownRegions {
		names = append(names, r.name)
	}
	return names
}

// betweenRegions is the round trip between two different known regions.
func betweenRegions(a, b string) time.Duration {
	names := regionNames()
	i, j := slices.Index(names, a), slices.Index(names, b)
	return time.Duration(knownRegions[max(i, j)].trips[min(i, j)]) * time.Millisecond
}

// parseRegions reads the value of -regions. It ignores case, and returns the names as valid spells them.
func parseRegions(text string, valid []string) (names []string, _ error) {
	var errs []error
	given := strings.Split(text, ",")
	if len(given) < leastRegions {
		errs = append(errs, fmt.Errorf("regions: %q, need %d names or more, with commas", text, leastRegions))
	}
	for _, name := range given {
		nearest, distance := suggest.Nearest(strings.TrimSpace(name), valid)
		switch {
		case distance > 0:
			errs = append(errs, fmt.Errorf("regions: %q is none of %s; did you mean %q?", name, strings.Join(valid, ", "), nearest))
		case slices.Contains(names, nearest):
			errs = append(errs, fmt.Errorf("regions: %q is repeated", name))
		default:
			names = append(names, nearest)
		}
	}
	return names, errors.Join(errs...)
}
