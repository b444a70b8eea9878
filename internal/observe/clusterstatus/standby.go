package clusterstatus

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/copycat-replication/copycat/internal/placement"
)

// maxNamedWithout bounds the structures that Standby names.
const maxNamedWithout = 100

// Standby describes the second data center of a cluster that has its majorities in the first.
type Standby struct {
	Primary    string `json:"primary"`
	DataCenter string `json:"data_center"`
	Obstacle   string `json:"obstacle,omitempty"` // why no structure can have a copy there
	// Lag is the largest of the structures' lags, in seconds. It is nil if no leader has reported one.
	Lag *float64 `json:"lag_seconds"`
	// Missing counts the structures, including the catalog, that should have a copy there and have none. Lag leaves them out.
	Missing int `json:"missing,omitempty"`
	// Without counts the structures that cannot have a copy there. Named has the first of them, each with the reason.
	Without int      `json:"without"`
	Named   []string `json:"named,omitempty"`
}

// summarizeStandby completes what the collecting node knows of the sites, which may be nil.
func summarizeStandby(sites *Standby, structures []Structure) *Standby {
	if sites == nil {
		return nil
	}
	sum := *sites
	for _, s := range structures {
		if s.StandbyLag != nil && (sum.Lag == nil || *s.StandbyLag > *sum.Lag) {
			sum.Lag = s.StandbyLag
		}
		if s.StandbyMissing {
			sum.Missing++
		}
		if s.NoStandby == "" || s.Catalog {
			continue
		}
		sum.Without++
		if len(sum.Named) < maxNamedWithout && sum.Obstacle == "" {
			sum.Named = append(sum.Named, cmp.Or(s.Name, s.ID)+": "+s.NoStandby)
		}
	}
	return &sum
}

// isPrimaryDown reports whether the standby could take over, and no voting node of the primary site is up.
func (s *Standby) isPrimaryDown(nodes []Node) bool {
	if s == nil || s.Obstacle != "" {
		return false
	}
	return !slices.ContainsFunc(nodes, func(n Node) bool {
		return !n.NonVoting && !n.IsDown() && placement.SameDataCenter(n.DataCenter, s.Primary)
	})
}

// Lines describes the standby for people. There are none if s is nil.
func (s *Standby) Lines() (lines []string) {
	switch {
	case s == nil:
		return nil
	case s.Obstacle != "":
		return []string{"no structure has a standby copy: " + s.Obstacle}
	case s.Lag == nil && s.Missing > 0:
		lines = append(lines, fmt.Sprintf("%s, for the primary %s", s.DataCenter, s.Primary))
	case s.Lag == nil:
		lines = append(lines, fmt.Sprintf("%s, for the primary %s; the lag is unknown", s.DataCenter, s.Primary))
	default:
		lines = append(lines, fmt.Sprintf("%s, for the primary %s; lag %.1f s", s.DataCenter, s.Primary, *s.Lag))
	}
	if s.Missing > 0 {
		lines = append(lines, fmt.Sprintf("NO COPY of %s, which a promotion would leave unavailable", english.Plural(s.Missing, "structure", "")))
	}
	for _, named := range s.Named {
		lines = append(lines, "no standby copy of "+named)
	}
	if more := s.Without - len(s.Named); more > 0 {
		lines = append(lines, fmt.Sprintf("no standby copy of %d more", more))
	}
	return lines
}
