// Package released maps the numbers of the releases to their commits, for the compatibility tests.
package released

import "slices"

// Release is a released commit. It has no git tag.
type Release struct {
	Number string
	Short  string // the abbreviated commit, which names the release's fixtures
	Commit string
}

// All lists the releases, oldest first.
var All = []Release{
	{"0.1", "67dcd3a", "67dcd3a831cba483302bf4ce626ef38fb10a1be2"},
	{"0.2", "2634e33e", "2634e33e2539e0c9d26f220352fc19a7cd0561c0"},
	{"0.3", "1ee76937", "1ee76937112767b585f19497f36fff1be12b1d15"},
	{"0.4", "81b5c418", "81b5c41892c1bb3371fcdd08b83b7eaed52d863d"},
	{"0.5", "ed47a612", "ed47a612125eed46677d973ad521804ef8435ea1"},
	{"0.6", "ded5c97d", "ded5c97d8d57f33086cde215b2cf59b747647b8d"},
}

// Since returns a release and all later ones. The number must be in All.
func Since(number string) []Release {
	return All[slices.IndexFunc(All, func(r Release) bool { return r.Number == number }):]
}

// Commit returns the commit of a release. The number must be in All.
func Commit(number string) string { return Since(number)[0].Commit }
