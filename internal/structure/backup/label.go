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

// A section starts with the length of its ExportHead. A label is the head's first field, which older builds
// skip: labelTag, the size as a varint of two bytes, and then the kind, a zero byte and the name.
const (
	labelTag    = 15<<3 | 2 // field 15, length-delimited
	lengthBytes = 4
	labelHead   = 3
)

// WithLabel adds a label to an export.
func WithLabel(export io.Reader, l catalog.Label) (io.Reader, error) {
	if l.Name == "" {
		return export, nil
	}
	start, text := make([]byte, lengthBytes), l.Kind+"\x00"+l.Name
	if _, err := io.ReadFull(export, start); err != nil {
		return nil, err
	}
	binary.LittleEndian.PutUint32(start, binary.LittleEndian.Uint32(start)+uint32(labelHead+len(text)))
	start = append(start, labelTag, byte(len(text))|0x80, byte(len(text)>>7))
	return io.MultiReader(bytes.NewReader(start), strings.NewReader(text), export), nil
}

// peekLabel returns a section's label, if it has one, and a reader of the whole section.
func peekLabel(section io.Reader, s id.Structure) (catalog.Label, io.Reader, error) {
	var seen bytes.Buffer
	_, err := io.CopyN(&seen, section, lengthBytes+labelHead)
	if head := seen.Bytes(); err == nil && head[lengthBytes] == labelTag {
		size, _ := binary.Uvarint(head[lengthBytes+1:])
		_, err = io.CopyN(&seen, section, int64(size))
	}
	if err != nil && err != io.EOF { // the loader reports a short section
		return catalog.Label{}, nil, err
	}
	kind, name, _ := strings.Cut(seen.String()[min(seen.Len(), lengthBytes+labelHead):], "\x00")
	label := shardset.Label(name, kind)
	if err := (catalog.Labeled{Structure: s, Label: label}).Check(); err != nil {
		return catalog.Label{}, nil, fmt.Errorf("%w: its label: %w", raftgroup.ErrMalformedExport, err)
	}
	return label, io.MultiReader(&seen, section), nil
}
