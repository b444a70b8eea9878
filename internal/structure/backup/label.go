package backup

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"strings"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/raftgroup"
)

// A section starts with the length of its ExportHead. The head's first fields say what its replica does not know, and
// older builds skip them. Both are optional:
//
//   - labelTag, the size as a varint of two bytes, and then the kind, a zero byte and the name
//   - finalTag, and the cluster's final feature level in one byte
const (
	labelTag    = 15<<3 | 2 // field 15, length-delimited
	finalTag    = 14 << 3   // field 14, a varint
	lengthBytes = 4
	labelHead   = 3
	finalBytes  = 2
)

// WithLabel adds a label to an export, and the cluster's final level unless that is zero.
func WithLabel(export io.Reader, l catalog.Label, finalLevel uint32) (io.Reader, error) {
	start := make([]byte, lengthBytes)
	if _, err := io.ReadFull(export, start); err != nil {
		return nil, err
	}
	if text := l.Kind + "\x00" + l.Name; l.Name != "" {
		start = append(start, labelTag, byte(len(text))|0x80, byte(len(text)>>7))
		start = append(start, text...)
	}
	if finalLevel != 0 {
		start = append(start, finalTag, byte(finalLevel))
	}
	binary.LittleEndian.PutUint32(start, binary.LittleEndian.Uint32(start)+uint32(len(start)-lengthBytes))
	return io.MultiReader(bytes.NewReader(start), export), nil
}

// peekLabel returns what WithLabel has added to a section, and a reader of the whole section.
func peekLabel(section io.Reader, s id.Structure) (_ catalog.Label, finalLevel uint32, whole io.Reader, _ error) {
	var seen bytes.Buffer
	_, err := io.CopyN(&seen, section, lengthBytes+labelHead)
	text, rest := "", seen.Bytes()[min(seen.Len(), lengthBytes):]
	if err == nil && rest[0] == labelTag {
		size, _ := binary.Uvarint(rest[1:])
		if _, err = io.CopyN(&seen, section, int64(size)+finalBytes); err == nil {
			rest = seen.Bytes()[lengthBytes+labelHead:]
			text, rest = string(rest[:size]), rest[size:]
		}
	}
	if err != nil && err != io.EOF { // the loader reports a short section
		return catalog.Label{}, 0, nil, err
	}
	if err == nil && rest[0] == finalTag {
		finalLevel = uint32(rest[1])
	}
	kind, name, _ := strings.Cut(text, "\x00")
	label := shardset.Label(name, kind)
	if err := (catalog.Labeled{Structure: s, Label: label}).Check(); err != nil {
		return catalog.Label{}, 0, nil, fmt.Errorf("%w: its label: %w", raftgroup.ErrMalformedExport, err)
	}
	return label, finalLevel, io.MultiReader(&seen, section), nil
}
