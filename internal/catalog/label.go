package catalog

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog/catalogpb"
)

const (
	// MaxName bounds the bytes of a label's name. It fits the longest name of a shard.
	MaxName = 4<<10 + 64
	maxKind = 32
	// labelBatch bounds the labels in one command or answer.
	labelBatch = 100
)

// Label tells people what a structure is. It is a hint, on which no decision may depend: the stored
// snapshots of early releases lack the labels that their logs had.
type Label struct {
	// Name is the name from which the structure's ID derives, or empty.
	Name string
	// Kind is that of a ready-made structure, or empty.
	Kind string
	// Parent is the structure that this one is a part of, or zero.
	Parent id.Structure
}

// Or fills in what l lacks from another label of the same structure.
func (l Label) Or(other Label) Label {
	l.Name = cmp.Or(l.Name, other.Name)
	if l.Kind == "" {
		l.Kind, l.Parent = other.Kind, other.Parent
	}
	return l
}

// Labeled is the label of one incarnation. In a command, a Birth of zero means the present one.
type Labeled struct {
	Structure id.Structure
	Birth     uint64
	Label
}

// Check returns ErrInvalid for a label that the catalog would refuse.
func (l Labeled) Check() error {
	switch {
	case len(l.Name) > MaxName || len(l.Kind) > maxKind:
		return fmt.Errorf("%w: a name of %d bytes and a kind of %d, but the limits are %d and %d", ErrInvalid, len(l.Name), len(l.Kind), MaxName, maxKind)
	case l.Name != "" && id.NamedStructure(l.Name) != l.Structure:
		return fmt.Errorf("%w: %q is not the name of structure %s", ErrInvalid, l.Name, l.Structure)
	}
	return nil
}

// SetLabels records labels. It skips structures that do not exist, and needs the catalog's quorum and a
// holder that knows labels.
func (s *Service) SetLabels(ctx context.Context, labels []Labeled) error {
	for some := range slices.Chunk(labels, labelBatch) {
		if _, err := s.command(ctx, labelCommand(some)); err != nil {
			return fmt.Errorf("record names: %w", err)
		}
	}
	return nil
}

// Labels returns the labels of those structures that exist, also if they are empty. It needs no quorum,
// and may be stale.
func (s *Service) Labels(ctx context.Context, structures []id.Structure) (found []Labeled, _ error) {
	for some := range slices.Chunk(structures, labelBatch) {
		req := new(catalogpb.LabelsRequest)
		for _, structure := range some {
			req.Structures = append(req.Structures, structure[:])
		}
		m, err := ask(ctx, &s.client, func(ctx context.Context, node id.Node) (*catalogpb.LabelsResponse, error) {
			if node == s.cfg.Node {
				return s.follower.labelsHere(req)
			}
			m := new(catalogpb.LabelsResponse)
			return m, s.call(ctx, node, methodLabels, req, m)
		})
		if err != nil {
			return nil, fmt.Errorf("look up names: %w", err)
		}
		labels, err := decodeLabels(m.Labels)
		if err != nil {
			return nil, err
		}
		found = append(found, labels...)
	}
	return found, nil
}

func (f *follower) labelsHere(req *catalogpb.LabelsRequest) (*catalogpb.LabelsResponse, error) {
	if len(req.Structures) > labelBatch {
		return nil, fmt.Errorf("%w: %d structures in one request", ErrInvalid, len(req.Structures))
	}
	m := new(catalogpb.LabelsResponse)
	for _, b := range req.Structures {
		structure, err := decodeStructure(b)
		if err != nil {
			return nil, err
		}
		rec, _, err := f.localRecord(structure)
		if err != nil {
			return nil, err
		}
		if rec.Lives() {
			m.Labels = append(m.Labels, Labeled{structure, rec.Incarnation.Birth, rec.Label}.encode())
		}
	}
	return m, nil
}

// labelCommand is encoded as a barrier with a further field, as stored logs have it.
type labelCommand []Labeled

func (labelCommand) about() id.Structure { return id.Structure{} }
func (labelCommand) version() byte       { return 2 }

func (c labelCommand) proto() *catalogpb.Command {
	m := new(catalogpb.Barrier)
	for _, l := range c {
		m.Labels = append(m.Labels, l.encode())
	}
	return &catalogpb.Command{Barrier: m}
}

func (m *Machine) label(c labelCommand) Outcome {
	for _, l := range c {
		if rec, lives := m.living[l.Structure]; lives && (l.Birth == 0 || l.Birth == rec.Incarnation.Birth) {
			rec.Label = l.Or(rec.Label)
			m.put(rec)
		}
	}
	return Updated
}

func (l Label) encode() *catalogpb.Label {
	if l == (Label{}) {
		return nil
	}
	m := &catalogpb.Label{Name: []byte(l.Name), Kind: []byte(l.Kind)}
	if !l.Parent.IsZero() {
		m.Parent = l.Parent[:]
	}
	return m
}

func decodeLabel(m *catalogpb.Label) Label {
	l := Label{Name: string(m.GetName()), Kind: string(m.GetKind())}
	copy(l.Parent[:], m.GetParent())
	return l
}

func (l Labeled) encode() *catalogpb.Labeled {
	return &catalogpb.Labeled{Structure: l.Structure[:], Birth: l.Birth, Label: l.Label.encode()}
}

func decodeLabels(from []*catalogpb.Labeled) (labels labelCommand, _ error) {
	for _, m := range from {
		structure, err := decodeStructure(m.Structure)
		l := Labeled{structure, m.Birth, decodeLabel(m.Label)}
		if err == nil {
			err = l.Check()
		}
		if err != nil {
			return nil, err
		}
		labels = append(labels, l)
	}
	return labels, nil
}
