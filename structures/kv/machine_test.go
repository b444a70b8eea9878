package kv

import (
	"bytes"
	"encoding/hex"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
)

func apply(t testing.TB, b *Batch[string]) {
	check(t, b.err)
	data, err := format.Command(&b.cmd)
	check(t, err)
	b.m.handle.ApplyCommit(copycat.Commit{Time: time.Unix(1, 0), Session: 7}, [][]byte{data})
}

func snapshotOf(t testing.TB, m *Map[string]) *bytes.Buffer {
	write, err := m.handle.Capture()
	check(t, err)
	var data bytes.Buffer
	check(t, write(&data))
	return &data
}

// Other releases read these bytes and compare this digest.
func TestFormatIsStable(t *testing.T) {
	m := offline(t)
	b := m.Batch().Require("a", 0).Put("a", "1", WithTTL(time.Second), WithSession()).Put("b", "2").Delete("b").DeleteRange(Prefix("c"))
	apply(t, b)
	command, err := format.Command(&b.cmd)
	check(t, err)
	same(t, []string{hex.EncodeToString(command), hex.EncodeToString(snapshotOf(t, m).Bytes()), hex.EncodeToString(m.handle.StateDigest())}, []string{
		"c57c01010a0e1201611a0131208094ebdc0328010a061201621a01320a0508011201620a08080212016332016412030a0161",
		"c57c0101120801100118032209088080021080808008150a01611201311801200128013080a8d6b90738071b080110011a01612a1112013118012001" +
			"28013080a8d6b907380713080110011a01622a0912013218012001280113080210011a0162220912013218012001280100",
		"44f765cecdb298a7",
	})
}

func TestDigestTellsStatesApart(t *testing.T) {
	seen := map[string]bool{}
	for _, b := range []*Batch[string]{
		offline(t).Batch(),
		offline(t).Batch().Put("a", "1").Delete("a"),
		offline(t).Batch().Put("a", "1"),
		offline(t).Batch().Put("a", "2"),
		offline(t).Batch().Put("b", "1"),
		offline(t).Batch().Put("a", "1", WithSession()),
		offline(t).Batch().Put("a", "1", WithTTL(1)),
	} {
		apply(t, b)
		digest := string(b.m.handle.StateDigest())
		equal(t, seen[digest], false)
		seen[digest] = true
	}
}

func TestPrefix(t *testing.T) {
	for prefix, end := range map[string]string{"": "", "a": "b", "a\xff\xff": "b", "\xff": "", "\xffa": "\xffb"} {
		equal(t, Prefix(prefix), Span{prefix, end})
	}
}

// Whatever a command holds, the state must survive a snapshot.
func FuzzApply(f *testing.F) {
	seed, err := offline(f).Batch().Require("a", 1).Put("b", "2", WithTTL(1), WithSession()).DeleteRange(Prefix("a")).cmd.Marshal()
	check(f, err)
	for i := range seed {
		garbled := bytes.Clone(seed)
		garbled[i] ^= 4
		f.Add(garbled)
		f.Add(seed[:i+1])
	}
	f.Fuzz(func(t *testing.T, command []byte) {
		m, restored := offline(t), offline(t)
		apply(t, m.Batch().Put("a", "1"))
		m.state.Apply(copycat.Commit{Time: time.Unix(2, 0), Session: 1}, command)
		check(t, restored.handle.Restore(snapshotOf(t, m)))
		same(t, restored.handle.StateDigest(), m.handle.StateDigest())
	})
}
