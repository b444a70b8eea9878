package specimen

import "github.com/copycat-replication/copycat"

// This file is compiled against release 9f4a5fb1 too, so it may use only that release's API.

// The two structures of a registry of names.
const (
	// OlderThanMap was created by FirstRegistry, so its snapshot lacks the map of owners.
	OlderThanMap = "older-than-map"
	// CreatedWithMap was created by SecondRegistry.
	CreatedWithMap = "created-with-map"
)

// Request claims a free name, or releases one that is taken.
type Request struct {
	Name    string
	Release bool
}

// Requests are accepted differently under each of the three rules for a map that a snapshot lacks.
// A replay under another rule always rejects a request that was accepted.
var Requests = []Request{{Name: "root"}, {Name: "ann"}, {Name: "bob", Release: true}, {Name: "admin", Release: true}}

// Registry is the state of the program's second version, which has added Owners.
type Registry struct {
	Users    []string
	Accepted []Request
	Owners   map[string]string
}

type firstState struct{ Users []string }

// FirstRegistry is the program before it had the map. It only creates a structure.
var FirstRegistry = copycat.TypedMachine[firstState, Request, bool]{
	Initial: func() firstState { return firstState{Users: []string{"ann", "bob"}} },
	Apply:   func(*firstState, Request, copycat.Commit) bool { return false },
}

// SecondRegistry reserves two names in Initial.
var SecondRegistry = copycat.TypedMachine[Registry, Request, bool]{
	Initial: func() Registry { return Registry{Owners: map[string]string{"root": "system", "admin": "system"}} },
	Apply:   func(r *Registry, request Request, _ copycat.Commit) bool { return r.Apply(request) },
}

// Apply reports whether it has accepted a request. It builds the owners from the users if it finds them nil.
func (r *Registry) Apply(request Request) bool {
	if r.Owners == nil {
		r.Owners = make(map[string]string)
		for _, user := range r.Users {
			r.Owners[user] = user
		}
	}
	switch _, taken := r.Owners[request.Name]; {
	case request.Release && taken:
		delete(r.Owners, request.Name)
	case !request.Release && !taken:
		r.Owners[request.Name] = "guest"
	default:
		return false
	}
	r.Accepted = append(r.Accepted, request)
	return true
}
