package archive

import (
	"encoding/binary"
	"errors"
	"testing"

	"github.com/copycat-replication/copycat"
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
