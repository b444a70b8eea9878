package raftgroup

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/grouppb"
	"github.com/copycat-replication/copycat/raftgroup/api"
	"github.com/copycat-replication/copycat/raftgroup/internal/export"
	"github.com/copycat-replication/copycat/raftgroup/internal/grouplog"
	"github.com/copycat-replication/copycat/raftgroup/internal/hostenv"
	"github.com/copycat-replication/copycat/raftgroup/internal/replica"
	"github.com/copycat-replication/copycat/raftgroup/internal/wire"
)

// exportPrefix starts the request for an export stream. No protobuf message starts with it, so it differs
// from the request for a snapshot.
const exportPrefix = "\x00"

// exportBuffer is how much of an export is sent at a time.
const exportBuffer = 64 << 10

// exportStall is how long a node may take to refuse an export before it is asked last.
const exportStall = 2 * time.Second

// ErrMalformedExport means that an export stream contradicts itself.
var ErrMalformedExport = export.ErrMalformed

// Export streams a structure's snapshot and log from one replica. Only a complete stream ends with io.EOF.
type Export struct {
	io.Reader
	io.Closer
	Info   api.ExportInfo
	Source id.Node
}

// Export opens a stream with everything that a group committed before the call. It asks each holder once,
// nearest first, and those in avoid last. hints are further nodes that may hold a replica. The error matches
// ErrNotLeader if no quorum was reached.
func (h *Host) Export(ctx context.Context, group id.Group, hints, avoid []id.Node) (*Export, error) {
	return h.export(ctx, group, hints, avoid, false)
}

// ExportSmallest is Export for a stream that is kept, so that a smaller one is worth a snapshot's transfer across the WAN.
func (h *Host) ExportSmallest(ctx context.Context, group id.Group, hints, avoid []id.Node) (*Export, error) {
	return h.export(ctx, group, hints, avoid, true)
}

func (h *Host) export(ctx context.Context, group id.Group, hints, avoid []id.Node, smallest bool) (*Export, error) {
	nodes := append([]id.Node{h.env.Node}, h.env.Sources(group.Structure, id.Node{}, hints)...)
	for _, node := range avoid {
		if i := slices.Index(nodes, node); i >= 0 {
			nodes = append(slices.Delete(nodes, i, i+1), node)
		}
	}
	var errs, unavailable []error
	for _, node := range nodes {
		began := h.env.Clock.Now()
		x, err := h.exportFrom(ctx, node, group, smallest)
		if err == nil {
			return x, nil
		}
		if now := h.env.Clock.Now(); now.Sub(began) >= exportStall {
			h.env.NoteStalled(node, now) // or each of thousands of structures would wait for it
		}
		if _, ok := errors.AsType[unreachedError](err); ok || errors.Is(err, api.ErrBusy) {
			unavailable = append(unavailable, err)
		} else if !errors.Is(err, api.ErrUnknownGroup) {
			errs = append(errs, err)
		}
	}
	err := errors.Join(errs...)
	if !errors.Is(err, wire.ErrUnreadable) { // which proves a quorum without the unavailable nodes
		err = errors.Join(append(errs, unavailable...)...)
	}
	if err != nil {
		return nil, err
	}
	return nil, &wire.RemoteError{Kind: api.ErrNotLeader, Text: "no replica was found"}
}

// unreachedError is the failure to ask a node, which may have left the group long ago.
type unreachedError struct{ error }

// Unwrap returns ErrNotLeader.
func (unreachedError) Unwrap() error { return api.ErrNotLeader }

func (h *Host) exportFrom(ctx context.Context, node id.Node, group id.Group, smallest bool) (*Export, error) {
	req := &grouppb.ReplicaRequest{Structure: group.Structure[:], Birth: group.Incarnation.Birth, Recovery: group.Incarnation.Recovery}
	req.Smallest = smallest
	in, err := h.env.Network.Fetch(ctx, node, grouplog.Marshal(req, []byte(exportPrefix)...))
	if err != nil {
		return nil, unreachedError{err}
	}
	head, err := readExportAnswer(node, in)
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	var start bytes.Buffer
	if err := export.WriteRecord(&start, grouplog.Marshal(head)); err != nil {
		return nil, errors.Join(err, in.Close())
	}
	return &Export{Reader: io.MultiReader(&start, in), Closer: in, Info: export.InfoOf(head), Source: node}, nil
}

// readExportAnswer reads the head, which travels in an RPC answer so that errors keep their kinds.
func readExportAnswer(node id.Node, in io.Reader) (*grouppb.ExportHead, error) {
	var answer bytes.Buffer
	if err := export.ReadRecord(in, &answer); err != nil {
		return nil, err
	}
	head := new(grouppb.ExportHead)
	err := wire.DecodeAnswer(node, answer.Bytes(), head)
	if errors.Is(err, api.ErrNotLeader) {
		err = &wire.RemoteError{Kind: api.ErrNotLeader, Text: fmt.Sprintf("node %s reaches no leader", node)}
	}
	return head, err
}

// serveExport writes an export within the bandwidth for snapshots.
func (srv rpcServer) serveExport(ctx context.Context, request []byte, w io.Writer) (err error) {
	x, err := srv.openExport(ctx, request)
	if err != nil {
		return export.WriteRecord(w, encodeAnswer(nil, err))
	}
	defer func() { err = errors.Join(err, x.Close()) }()
	if err := export.WriteRecord(w, encodeAnswer(x.Head, nil)); err != nil {
		return err
	}
	out := bufio.NewWriterSize(srv.host.rt.Files.PacedWriter(ctx, w), exportBuffer)
	if err := x.WriteBody(ctx, out); err != nil {
		return err
	}
	return out.Flush()
}

func (srv rpcServer) openExport(ctx context.Context, request []byte) (*replica.Export, error) {
	h := srv.host
	var req grouppb.ReplicaRequest
	s, err := wire.StructureAsked(request, &req)
	if err != nil {
		return nil, err
	}
	g, ok := h.registry.find(s, req.Birth)
	if !ok || g.Key().Incarnation.Recovery < req.Recovery {
		return nil, fmt.Errorf("structure %s: %w", s, api.ErrUnknownGroup)
	}
	if req.Smallest {
		g.TakeSkippedSnapshot(ctx)
	}
	ctx, cancel := h.env.Tasks.Within(ctx, h.env.CallTimeout)
	defer cancel()
	x, err := g.OpenExport(ctx)
	if _, unreached := errors.AsType[hostenv.CallError](err); unreached || errors.Is(err, context.DeadlineExceeded) {
		err = &wire.NotLeader{}
	}
	return x, err
}

// VerifyExport reads the export of a structure, and checks that it could be imported.
func VerifyExport(from io.Reader, s id.Structure) (api.ExportInfo, error) {
	return export.Verify(from, s)
}

// ScanExport passes on what a state machine would get from an export, in the export's order: a base, the
// changes, and last a snapshot that precedes them, for which final is set. A callback's error ends the scan.
func ScanExport(from io.Reader, change func([]byte) error, state func(from io.Reader, final bool) error) (api.ExportInfo, error) {
	return export.Scan(from, change, state)
}

// SnapshotExport returns the export of a structure that starts from a snapshot of size bytes.
func SnapshotExport(opt api.Options, snapshot io.Reader, size int64) (io.Reader, error) {
	return export.OfSnapshot(opt, snapshot, size, nil, nil)
}

// SnapshotExport is the function of that name for a structure that ring, unless it is nil, encrypts.
func (h *Host) SnapshotExport(opt api.Options, snapshot io.Reader, size int64, ring *api.Keyring) (io.Reader, error) {
	return export.OfSnapshot(opt, snapshot, size, ring, h.env.ReadRandom)
}
