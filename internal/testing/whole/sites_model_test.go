package whole

import (
	"maps"
	"slices"
)

// sitesContent bounds the keys of a map or of the store. Every key is written once, so a structure that does not exist
// is the same as an empty one, and a key from an abandoned history is recognized wherever it appears.
type sitesContent struct {
	must, may liveKeys
}

// sitesHistory is what one site would continue from. For a site that leads, the bounds are exact. For a standby, the
// lower bound is what AwaitStandby or wait has confirmed, and the upper bound is what can have crossed the link.
type sitesHistory struct {
	// timeline is the ordinal number of the last promotion in this history.
	timeline int
	contents map[string]sitesContent
	// had holds the keys that this history is known to include, also if their structure was deleted later.
	had liveKeys
	// tokens holds, by lock, the token that the next one must exceed.
	tokens map[string]uint64
}

func newSitesHistory() *sitesHistory {
	return &sitesHistory{contents: map[string]sitesContent{}, had: liveKeys{}, tokens: map[string]uint64{}}
}

func (h *sitesHistory) clone() *sitesHistory {
	c := &sitesHistory{timeline: h.timeline, contents: map[string]sitesContent{}, had: maps.Clone(h.had), tokens: maps.Clone(h.tokens)}
	for name, content := range h.contents {
		c.set(name, content.must, content.may)
	}
	return c
}

func (h *sitesHistory) names() []string { return slices.Sorted(maps.Keys(h.contents)) }

// content returns a structure's bounds, which the caller may change.
func (h *sitesHistory) content(name string) sitesContent {
	if _, known := h.contents[name]; !known {
		h.contents[name] = sitesContent{must: liveKeys{}, may: liveKeys{}}
	}
	return h.contents[name]
}

// set replaces a structure's bounds with copies of the given ones.
func (h *sitesHistory) set(name string, must, may liveKeys) {
	delete(h.contents, name)
	maps.Copy(h.content(name).must, must)
	maps.Copy(h.content(name).may, may)
	maps.Copy(h.had, must)
}

// add records a write that a site that leads has acknowledged.
func (h *sitesHistory) add(name, key string) {
	h.content(name).must[key] = true
	h.content(name).may[key] = true
	h.had[key] = true
}
