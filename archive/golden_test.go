package archive_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/archive"
	"github.com/copycat-replication/copycat/internal/testing/golden"
	"github.com/copycat-replication/copycat/internal/testing/memstore"
)

// goldenArchive is an archive as a release wrote it, with what was written to its structures.
type goldenArchive struct {
	Objects         map[string][]byte
	Proposed, Acked []time.Time
}

func goldenKeyring(r *rig) copycat.CopyCat {
	ring, err := copycat.NewKeyring(7, bytes.Repeat([]byte{7}, 32))
	r.must(err)
	cc, err := copycat.Encrypted(r.Node(0), ring)
	r.must(err)
	return cc
}

// writeGolden archives an encrypted map, and a plain one with a large value that is then deleted.
func writeGolden(r *rig) []byte {
	c, other := r.counter(goldenKeyring(r), "orders"), r.counter(r.Node(0), "other")
	stop := r.archive(archive.Options{Keep: 20 * second})
	r.count(c, 6*second)
	other.padding = 100 << 10
	r.count(other, time.Millisecond)
	r.count(c, 2*second)
	r.must(r.Node(0).DeleteDataStructure(r.t.Context(), copycat.NamedID("other")))
	r.count(c, second)
	stop()
	text, err := json.MarshalIndent(goldenArchive{r.store.Objects(), c.proposed, c.acked}, "", "\t")
	r.must(err)
	return text
}

func TestGoldenArchive(t *testing.T) {
	t.Parallel()
	simulate(t, 1, func(t *testing.T, r *rig) {
		var fresh []byte
		if _, err := os.Stat("testdata/golden/v1.json"); err != nil {
			fresh = writeGolden(r)
		}
		var g goldenArchive
		r.must(json.Unmarshal(golden.Read(t, "v1.json", fresh), &g))
		r.store = new(memstore.Store)
		for name, object := range g.Objects {
			r.store.Put(name, object)
		}
		d := r.timeline()
		if len(d.Ranges) != 1 || len(d.Structures) != 1 || d.Structures[0].Name != "orders" || len(d.Keys) != 1 || d.Keys[0].ID != 7 || d.Damage != nil {
			t.Fatalf("%+v", d)
		}
		c, end := &counter{name: "orders", proposed: g.Proposed, acked: g.Acked}, d.Ranges[0].To
		r.expect(goldenKeyring(r), c, end)
		r.expect(goldenKeyring(r), c, end.Add(-5*second))
		if info := r.verify(end.Add(-2 * second)); len(info.Structures) != 2 || info.Bytes < 100<<10 {
			t.Errorf("before the deletion: %+v", info)
		}
	})
}

// FuzzArchive replaces the content of one object, under a valid checksum. The reader must neither panic nor hang,
// and may fail only with its documented errors.
func FuzzArchive(f *testing.F) {
	text, err := os.ReadFile("testdata/golden/v1.json")
	var g goldenArchive
	if err != nil || json.Unmarshal(text, &g) != nil {
		f.Fatal("there is no golden archive")
	}
	names := slices.Sorted(maps.Keys(g.Objects))
	for i, name := range names {
		content := archive.Content(name, g.Objects[name])
		f.Add(uint8(i), content[:min(len(content), 8<<10)])
		f.Add(uint8(i), bytes.Replace(content[:min(len(content), 8<<10)], []byte(`"Offset":0`), []byte(`"Offset":9`), 1))
	}
	f.Fuzz(func(t *testing.T, which uint8, content []byte) {
		store, name := new(memstore.Store), names[int(which)%len(names)]
		for name, object := range g.Objects {
			store.Put(name, object)
		}
		store.Put(name, archive.Object(name, content))
		if _, err := archive.Describe(t.Context(), store); err != nil {
			t.Error(err)
		}
		for _, at := range []time.Time{{}, g.Acked[len(g.Acked)/2]} {
			_, err := verify(t.Context(), store, archive.Point{Time: at})
			_, uncovered := errors.AsType[*archive.NotCoveredError](err)
			if err != nil && !uncovered && !errors.Is(err, copycat.ErrBackupCorrupt) && !errors.Is(err, copycat.ErrNewerFormat) {
				t.Error(err)
			}
		}
	})
}
