package archive

import (
	"encoding/binary"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/id"
)

// Content and Object let the fuzz test get past the checksum.
func Content(name string, object []byte) []byte {
	content, _, _ := unseal(name, object)
	return content
}

func Object(name string, content []byte) []byte {
	object, _, _ := seal(name, content)
	return object
}

// DelayLastRound makes the last round of a store end later.
func DelayLastRound(objects map[string][]byte, put func(name string, object []byte), by time.Duration) {
	var last string
	for name := range objects {
		if strings.Contains(name, rounds) {
			last = max(last, name)
		}
	}
	r, entries, _ := decode[round](last, Content(last, objects[last]))
	r.Ended += span(by)
	content, _ := encode(r, entries)
	put(last, Object(last, content))
}

// DropDescent rewrites the checkpoints of a store without the field that ed47a612 lacks.
func DropDescent(objects map[string][]byte, put func(name string, object []byte)) {
	for name, object := range objects {
		if strings.Contains(name, checkpoints) {
			s, _, _ := decode[state](name, Content(name, object))
			s.Descent = nil
			content, _ := encode(s, nil)
			put(name, Object(name, content))
		}
	}
}

// A server that lists folder by folder must return the timelines in byte order too.
func TestTimelinesSortLikeTheirObjects(t *testing.T) {
	t.Parallel()
	var all []string
	for _, catalog := range []id.Incarnation{{Birth: 1}, {Birth: 12}, {Birth: 1, Recovery: 1}, {Birth: 1, Recovery: 1<<16 | 0xabcd}} {
		name := timelineName(id.Cluster{1}, catalog)
		if !isTimelineName(name) {
			t.Errorf("%s is not recognized", name)
		}
		for _, other := range all {
			if name == other || (name < other) != (name+"/" < other+"/") {
				t.Errorf("%s and %s do not sort like their objects", name, other)
			}
		}
		all = append(all, name)
	}
}

func TestUnsealRefuses(t *testing.T) {
	t.Parallel()
	resealed := func(change func(object []byte) []byte) []byte {
		object := change(Object("a", []byte("content")))
		binary.LittleEndian.PutUint64(object[checksumAt:], checksum("a", object))
		return object
	}
	for name, c := range map[string]struct {
		object []byte
		want   error
	}{
		"empty":   {nil, copycat.ErrBackupCorrupt},
		"renamed": {Object("b", []byte("content")), copycat.ErrBackupCorrupt},
		"huge":    {resealed(func(o []byte) []byte { return binary.AppendUvarint(o[:blockAt], maxContent+1) }), copycat.ErrBackupCorrupt},
		"newer":   {resealed(func(o []byte) []byte { o[versionAt]++; return o }), copycat.ErrNewerFormat},
	} {
		if _, _, err := unseal("a", c.object); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// Mounted is a store that a machine sees as a directory. Other machines can see another store under the same path.
type Mounted struct {
	Store
	Path string
}

func (m Mounted) absolutePath() string { return m.Path }
