package channels

import (
	"reflect"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// A provider is a plain function, so only its identity can carry the mark. A special result could not: a program
// that wraps or calls the provider would take it for an error, or drop the bytes beside it.

type allowingEmpty api.Provider

func (p allowingEmpty) provide() ([]byte, error) { return p() }

// AllowEmpty implements copycat.AllowEmpty. It is not inlined, so that all results have the same code.
//
//go:noinline
func AllowEmpty(provider api.Provider) api.Provider {
	if provider == nil {
		return nil
	}
	return allowingEmpty(provider).provide
}

// AllowsEmpty reports whether a provider is a result of AllowEmpty.
func AllowsEmpty(provider api.Provider) bool {
	return provider != nil && reflect.ValueOf(provider).Pointer() == reflect.ValueOf(AllowEmpty(provider)).Pointer()
}
