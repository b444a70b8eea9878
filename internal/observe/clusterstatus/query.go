package clusterstatus

import (
	"bytes"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

const defaultLimit, maxLimit = 50, 1000

// Query selects a page of structures. Its filters combine.
type Query struct {
	Text          string // a part of a name, a kind or an ID; the catalog's name is "The catalog"
	Node          string // has a replica on the node with this ID or name
	DependsOn     string // would stop without this data center
	Key           uint32 // needs this key, or may
	Problems      bool   // the page marks its row
	Offset, Limit int
}

// ParseQuery reads the query string of a URL. The error about a parameter begins with its name, which the page reads.
func ParseQuery(raw string) (Query, error) {
	v, err := url.ParseQuery(raw)
	number := func(name string, fallback, most int) int {
		if !v.Has(name) {
			return fallback
		}
		n, bad := strconv.Atoi(v.Get(name))
		if bad != nil || n < 0 || n > most {
			err = fmt.Errorf("%s is %q: want a number from 0 to %d", name, v.Get(name), most)
		}
		return n
	}
	q := Query{
		Text: v.Get("q"), Node: v.Get("node"), DependsOn: v.Get("depends_on"), Problems: number("problems", 0, 1) == 1,
		Offset: number("offset", 0, math.MaxInt32), Limit: number("limit", defaultLimit, maxLimit),
		Key: uint32(number("key", 0, math.MaxInt32)),
	}
	return q, err
}

// Select returns the status with only the page that q asks for. namedID derives an ID from a name.
func (c Cluster) Select(q Query, namedID func(string) *id.Structure) Cluster {
	if q == (Query{Offset: q.Offset, Limit: q.Limit}) { // no filter
		rest := c.Structures[min(q.Offset, len(c.Structures)):]
		c.Structures, c.Matched, c.Offset = append([]Structure{}, rest[:min(q.Limit, len(rest))]...), len(c.Structures), q.Offset
		return c
	}
	named, part := namedID(q.Text).String(), strings.ToUpper(strings.TrimSpace(q.Text))
	if whole, err := id.ParseStructure(q.Text); err == nil { // also a UUID, or an ID with its incarnation
		part = whole.String()
	}
	all := c.Structures
	if i := slices.IndexFunc(all, func(s Structure) bool { return s.ID == named }); i >= 0 && q.Text != "" {
		end := i + 1 + all[i].Whole().Shards
		all = slices.Concat(all[i:end], all[:i], all[end:]) // first, because a short name is a part of many IDs
		all[0].Name = q.Text
	}
	if i := slices.IndexFunc(c.Nodes, func(n Node) bool { return n.Name == q.Node }); i >= 0 && q.Node != "" {
		q.Node = c.Nodes[i].ID
	}
	c.Structures, c.Matched, c.Offset = []Structure{}, 0, q.Offset
	var upper []byte
	severalVote := c.severalVote()
	for _, s := range all {
		byID := s.ID == named || strings.Contains(s.ID, part)
		byName := containsUpper(s.Name, part, &upper) || s.Catalog && strings.Contains("THE CATALOG", part)
		found := byID || byName || containsUpper(s.Kind, part, &upper)
		if found && q.admits(s, severalVote) {
			if c.Matched++; c.Matched > q.Offset && len(c.Structures) < q.Limit {
				c.Structures = append(c.Structures, s)
			}
		}
	}
	return c
}

// containsUpper reports whether name contains part when it is in upper case. It reuses buffer.
func containsUpper(name, part string, buffer *[]byte) bool {
	upper := (*buffer)[:0]
	for _, r := range name {
		upper = utf8.AppendRune(upper, unicode.ToUpper(r))
	}
	*buffer = upper
	return bytes.Contains(upper, []byte(part))
}

// severalVote reports whether more than one node may vote, so that a structure with one voter deserves a warning.
func (c Cluster) severalVote() bool {
	voting := 0
	for _, n := range c.Nodes {
		if !n.NonVoting {
			voting++
		}
	}
	return voting > 1
}

func (s Structure) hasOneVoter() bool { return !s.Inferred && countVoters(s.Members) == 1 }

// hasProblem reports whether the page marks the structure's row.
func (s Structure) hasProblem(severalVote bool) bool {
	memberDown := slices.ContainsFunc(s.Members, func(m Member) bool { return m.Down })
	lacksCopies := severalVote && s.hasOneVoter() || s.StandbyMissing
	return s.Whole().State != Available || lacksCopies || memberDown
}

func (q Query) admits(s Structure, severalVote bool) bool {
	return (!q.Problems || s.hasProblem(severalVote)) &&
		(q.Key == 0 || s.KeysUnknown || slices.Contains(s.Keys, q.Key)) &&
		(q.Node == "" || slices.ContainsFunc(s.Members, func(m Member) bool { return m.Node == q.Node })) &&
		(q.DependsOn == "" || slices.ContainsFunc(s.DependsOn, func(dc string) bool { return placement.SameDataCenter(dc, q.DependsOn) }))
}
