package typed

import (
	"encoding/json"
	"testing"

	"github.com/copycat-replication/copycat/raftgroup/api"
)

// recordingCodec decodes JSON, and notes its last input.
type recordingCodec[C any] struct{ input *[]byte }

func (recordingCodec[C]) Encode(change C) ([]byte, error) { return json.Marshal(change) }

func (c recordingCodec[C]) Decode(data []byte) (change C, err error) {
	*c.input = data
	err = json.Unmarshal(data, &change)
	return change, err
}

// keeper keeps the bytes from which it was decoded.
type keeper struct{ kept []byte }

func (k *keeper) UnmarshalText(text []byte) error {
	k.kept = text
	return nil
}

// decodesTheLogsBytes reports whether the codec gets a change without a copy.
func decodesTheLogsBytes[C any](spec Spec[int, C, bool]) bool {
	var input []byte
	spec.ChangeCodec, spec.Apply = recordingCodec[C]{&input}, func(*int, C, api.Commit) bool { return true }
	change := []byte("null")
	NewCopy(spec).Apply(1, [][]byte{change})
	return &input[0] == &change[0]
}

func TestOnlyTheProgramsOwnDecoderGetsACopyOfAChange(t *testing.T) {
	type plain struct {
		Text  string
		Bytes []byte
		Any   any
		Next  *plain
	}
	type nested struct{ Inner map[string][]*keeper }
	for name, c := range map[string]struct{ borrows, want bool }{
		"JSON":                  {decodesTheLogsBytes(Spec[int, plain, bool]{ChangeIsJSON: true, ChangeIsDefault: true}), true},
		"default for bytes":     {decodesTheLogsBytes(Spec[int, []byte, bool]{ChangeIsDefault: true}), true},
		"own codec":             {decodesTheLogsBytes(Spec[int, plain, bool]{}), false},
		"nested method":         {decodesTheLogsBytes(Spec[int, nested, bool]{ChangeIsJSON: true, ChangeIsDefault: true}), false},
		"method of a map's key": {decodesTheLogsBytes(Spec[int, map[*keeper]int, bool]{ChangeIsJSON: true}), false},
	} {
		if c.borrows != c.want {
			t.Errorf("%s: the codec gets the log's bytes: %v, want %v", name, c.borrows, c.want)
		}
	}
}
