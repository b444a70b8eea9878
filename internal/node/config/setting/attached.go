package setting

import (
	"flag"
	"slices"
)

// Attach is Register for a package that cannot reach the node's configuration. The node's Set finds these settings
// through fs and parses them with its own, so that one error reports all bad values before the node starts.
func Attach(fs *flag.FlagSet, prefix string, settings []Setting) *Attached {
	a := &Attached{set: Register(fs, prefix, settings)}
	for _, b := range a.set.bindings {
		for _, src := range b.sources {
			src.attached = a
		}
	}
	return a
}

// Attached holds the settings of one call of Attach.
type Attached struct {
	set     Set
	adopted bool
}

// ApplyUnlessAdopted parses the settings if no other Set has done so.
func (a *Attached) ApplyUnlessAdopted(lookupEnv func(string) (string, bool)) error {
	if a.adopted {
		return nil
	}
	return a.set.Apply(lookupEnv)
}

// AdoptAttached returns s with all settings that are attached to its flags. The caller must apply the result.
func (s Set) AdoptAttached() Set {
	var found []*Attached
	s.flags.VisitAll(func(f *flag.Flag) {
		if src, ours := f.Value.(*source); ours && src.attached != nil && !slices.Contains(found, src.attached) {
			found = append(found, src.attached)
		}
	})
	for _, a := range found {
		a.adopted = true
		s.bindings = slices.Concat(s.bindings, a.set.bindings)
	}
	return s
}

// HasVariable reports whether this package reads a variable for the flag. It reads none for a program's own flags.
func HasVariable(f *flag.Flag) bool {
	switch f.Value.(type) {
	case *source, *configFile:
		return true
	}
	return false
}
