package catalog

import (
	"strings"
	"testing"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

func TestLabels(t *testing.T) {
	const name = "orders\xff"
	m, s := NewMachine(), id.NamedStructure(name)
	apply := func(c command) Result {
		t.Helper()
		data, err := encodeCommand(c, Nonce{})
		if err != nil {
			t.Fatal(err)
		}
		res, err := m.Apply(data)
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	create := func(token byte, after uint64) uint64 {
		return apply(createCommand{
			structure: s, token: api.Token{token}, members: map[id.Replica]id.Node{1: {1}}, basis: m.Index(), strict: true, after: after,
		}).Record.Incarnation.Birth
	}
	expect := func(why string, want Label) {
		t.Helper()
		if rec, _ := m.Record(s); rec.Label != want {
			t.Fatalf("%s: label %+v, want %+v", why, rec.Label, want)
		}
	}
	full := Label{Name: name, Kind: "shard", Parent: id.NamedStructure("store")}
	apply(labelCommand{{s, 0, full}})
	if m.Records() != 0 {
		t.Fatal("a label created a record")
	}
	first := create(1, 0)
	apply(labelCommand{{s, first, full}})
	apply(labelCommand{{s, 0, Label{Name: name}}})
	expect("a name alone keeps the kind", full)

	for _, bad := range []Label{{Name: "another"}, {Name: name, Kind: strings.Repeat("k", maxKind+1)}} {
		if res := apply(labelCommand{{s, 0, bad}}); res.Outcome != Malformed {
			t.Errorf("%+v: %s", bad, res.Outcome)
		}
	}
	data, err := m.Snapshot()
	if err == nil {
		err = m.Restore(data)
	}
	if err != nil {
		t.Fatal(err)
	}
	expect("after a snapshot", full)

	apply(deleteCommand{structure: s, birth: first})
	create(2, first)
	apply(labelCommand{{s, first, full}})
	expect("the label of a deleted incarnation", Label{})
}
