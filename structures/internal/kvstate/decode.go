package kvstate

import (
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/copycat-replication/copycat/internal/structure/kvpb"
)

// The tags of Command.writes, Write.key and Write.value.
const (
	writesTag = 1<<3 | byte(protowire.BytesType)
	keyTag    = 2<<3 | byte(protowire.BytesType)
	valueTag  = 3<<3 | byte(protowire.BytesType)
)

// decoder decodes commands. Most have one put, which takes no allocation.
type decoder struct {
	command kvpb.Command
	first   kvpb.Write
	writes  [1]*kvpb.Write
}

// decode returns a command that is valid until the next call of decode or release. Its parts may be kept, except
// for the first write, whose key and value may point into data.
func (d *decoder) decode(data []byte) (*kvpb.Command, error) {
	d.release()
	write, rest := cutField(data, writesTag)
	if write != nil {
		if err := d.decodeFirst(write); err != nil {
			return nil, err
		}
		d.writes[0] = &d.first
		d.command.Writes = d.writes[:]
	}
	return &d.command, d.command.Unmarshal(rest) // appends to Writes
}

func (d *decoder) decodeFirst(write []byte) error {
	key, rest := cutField(write, keyTag)
	value, rest := cutField(rest, valueTag)
	err := d.first.Unmarshal(rest)
	if d.first.Key == nil { // if a field is repeated, the last one counts
		d.first.Key = key
	}
	if d.first.Value == nil {
		d.first.Value = value
	}
	return err
}

// release drops the last command, so that the decoder does not pin the log's bytes.
func (d *decoder) release() { d.command, d.first = kvpb.Command{}, kvpb.Write{} }

// cutField returns the contents of the field that data begins with, or nil unless it is whole and has the tag.
func cutField(data []byte, tag byte) (field, rest []byte) {
	if len(data) > 0 && data[0] == tag {
		if field, n := protowire.ConsumeBytes(data[1:]); n > 0 {
			return field, data[1+n:]
		}
	}
	return nil, data
}
