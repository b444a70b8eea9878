// Package control answers the requests of the command copycat. Package nodestatus carries them.
package control

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/gossip"
	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/catalog"
	"github.com/copycat-replication/copycat/internal/control/inquiry"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/control/operator"
	"github.com/copycat-replication/copycat/internal/node/cluster/archiving"
	"github.com/copycat-replication/copycat/internal/node/cluster/names"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/cluster/removal"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/node/rpc"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/observe/health"
	"github.com/copycat-replication/copycat/internal/structure/backup"
	"github.com/copycat-replication/copycat/internal/structure/lifecycle"
	"github.com/copycat-replication/copycat/internal/structure/shardset"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/raftgroup"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

// Node has the parts of the running node that the commands use.
type Node struct {
	Owner
	Public    PublicAPI
	Log       *slog.Logger
	Dir       *datadir.Dir
	Transport *transport.Transport
	Peers     *peers.View
	Host      *raftgroup.Host
	Catalog   *catalog.Service
	Groups    shardset.Cluster
	Names     *names.Registry
	Removal   *removal.Service
	Services  *rpc.Services
	Offers    *inquiry.Registry
	Purger    operator.Purger

	MaxProposalBytes int
}

// Owner is what the commands ask of node.Node itself.
type Owner interface {
	Context() context.Context
	Within(context.Context) (context.Context, context.CancelFunc)
	OnExit(evict func())
	CheckID(*id.Structure) error
	Explain(error) error
	NameOf(ulid string) string
	StorageHealth() error
	Structures() *lifecycle.Service
	Survey() (clusterstatus.Survey, error)
	NearestDataCenters(context.Context) ([]string, error)
	Primary(context.Context) (string, error)
	SetPrimary(ctx context.Context, name string) error
	Promote(context.Context, nodestatus.PromoteRequest) (nodestatus.Promotion, error)
	Resume(context.Context) (nodes int, _ error)
	Upgrade() clusterstatus.UpgradeFacts
	FinalizeUpgrade(context.Context) error
	HoldUpgrade(ctx context.Context, hold bool) error
	Stage() string
	Health() *health.Monitor
	WaitHealthy(ctx context.Context, program bool) ([]health.Condition, error)
	Depart(context.Context) error
	Shutdown()
	Archiving() *archiving.Service
	Backup(ctx context.Context, w io.Writer, opt backup.Options, record bool) (backup.Info, error)
	RecordBackup(began time.Time) error
	RestoreStructure(context.Context, io.Reader, *id.Structure, backup.RestoreOptions) (backup.Info, error)
	ReplaceStructure(context.Context, io.Reader, *id.Structure, backup.RestoreOptions, *api.Keyring) (backup.Info, error)
}

// Answers returns the handlers of all requests.
func Answers(n *Node) nodestatus.Answers {
	return slices.Concat(dataRoutes(n), maintenanceRoutes(n), subscriberRoutes(n), backupRoutes(n), []nodestatus.Route{
		nodestatus.GetStatus.Route(n.status), nodestatus.GetHealth.Route(n.awaitHealth), nodestatus.Leave.Route(n.leave),
		nodestatus.Alter.Route(n.alter), nodestatus.AlterVoterList.Route(n.alter), nodestatus.Drop.Route(n.drop),
		nodestatus.GetCluster.Route(n.cluster), nodestatus.GetNearest.Route(n.nearest), nodestatus.Primary.Route(n.primary),
		nodestatus.Promote.Route(n.promote), operator.GetLeftovers.Route(bounded(n, n.Purger.List)), operator.PurgeLeftovers.Route(bounded(n, n.Purger.Purge)),
		operator.PlanSuperseded.Route(bounded(n, n.planSuperseded)), operator.BackupSuperseded.Route(n.backUpSuperseded),
		nodestatus.Resume.Route(n.resume), nodestatus.ChangeUpgrade.Route(n.changeUpgrade), nodestatus.TakeSnapshot.Route(n.takeSnapshot),
		nodestatus.Profile.Route(bounded(n, profile)).LocalOnly(), // a profile shows the whole host program
		nodestatus.ResolveStructure.Route(n.resolveStructure), nodestatus.ResolveNode.Route(n.resolveNode),
		nodestatus.GetHoldings.Route(bounded(n, n.holdings)), nodestatus.GetSurvey.Route(bounded(n, n.surveyHoldings)), nodestatus.Forget.Route(bounded(n, n.forget)),
		nodestatus.GetRemoval.Route(n.removal(false)), nodestatus.RemoveNode.Route(n.removal(true)),
	})
}

type handler[Request, Answer any] = func(context.Context, Request) (Answer, error)

// bounded ends f's context when the node shuts down.
func bounded[Request, Answer any](n *Node, f handler[Request, Answer]) handler[Request, Answer] {
	return func(ctx context.Context, req Request) (Answer, error) {
		ctx, cancel := n.Within(ctx)
		defer cancel()
		return f(ctx, req)
	}
}

func (n *Node) cluster(context.Context, struct{}) (clusterstatus.Cluster, error) {
	survey, err := n.Survey()
	if err != nil {
		return clusterstatus.Cluster{}, err
	}
	return clusterstatus.Merge(survey), nil
}

func (n *Node) nearest(ctx context.Context, _ struct{}) ([]string, error) {
	return n.NearestDataCenters(ctx)
}

func (n *Node) resolveStructure(ctx context.Context, text string) (nodestatus.Named, error) {
	s, err := n.Names.Resolve(ctx, text)
	return nodestatus.Named{
		ID: s.ID.String(), Name: s.Name, Kind: s.Kind,
		Refusal: nodestatus.Refusal(nodestatus.Text(err)), Unconfirmed: errors.Is(err, catalog.ErrCatalogUnavailable),
	}, nil
}

// resolveNode gives a name to the successor of a node that has lost its data directory.
func (n *Node) resolveNode(_ context.Context, text string) (nodestatus.Named, error) {
	nodes := slices.DeleteFunc(n.Peers.Expected(), func(o gossip.Node) bool { return n.Peers.IsSucceeded(o.ID) })
	node, err := names.ResolveNode(text, nodes)
	return nodestatus.Named{ID: node.String(), Refusal: nodestatus.Refusal(nodestatus.Text(err))}, nil
}

// removal changes nothing unless apply is set.
func (n *Node) removal(apply bool) handler[string, nodestatus.Removal] {
	return bounded(n, func(ctx context.Context, node string) (nodestatus.Removal, error) {
		return n.Removal.Remove(ctx, node, apply)
	})
}

// leave runs Shutdown beside the request, because Shutdown waits for the answer. The program's own call of Shutdown waits for it in turn.
func (n *Node) leave(ctx context.Context, _ time.Duration) (struct{}, error) {
	err := n.Depart(ctx)
	if err == nil {
		go n.Shutdown()
	}
	return struct{}{}, n.Public.Error(nil, err)
}

func (n *Node) alter(ctx context.Context, req nodestatus.Alteration) (struct{}, error) {
	if err := cmp.Or(n.CheckID(&req.Structure), lifecycle.CheckOptions(req)); err != nil {
		return struct{}{}, err
	}
	return struct{}{}, n.Structures().Alter(ctx, &req.Structure, req.Name, lifecycle.OptionsChange(req))
}

func (n *Node) drop(ctx context.Context, req nodestatus.DropRequest) (struct{}, error) {
	return struct{}{}, n.Structures().Drop(ctx, req.Structure, req.Name)
}

func (n *Node) primary(ctx context.Context, req nodestatus.PrimaryRequest) (answer nodestatus.PrimaryAnswer, err error) {
	if req.Set != nil {
		err = n.SetPrimary(ctx, *req.Set)
	}
	if err == nil {
		answer.DataCenter, err = n.Primary(ctx)
	}
	return answer, err
}

// promote puts a refusal into the answer, so that the command can show the plan with it.
func (n *Node) promote(ctx context.Context, req nodestatus.PromoteRequest) (nodestatus.Promotion, error) {
	report, err := n.Promote(ctx, req)
	if report.Refusal != "" {
		return report, nil
	}
	return report, err
}

func (n *Node) resume(ctx context.Context, _ struct{}) (nodestatus.Resumed, error) {
	nodes, err := n.Resume(ctx)
	return nodestatus.Resumed{Nodes: nodes}, err
}

func (n *Node) changeUpgrade(ctx context.Context, req nodestatus.UpgradeChange) (struct{}, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(req.Patience, time.Minute))
	defer cancel()
	if req.Finalize {
		return struct{}{}, n.FinalizeUpgrade(ctx)
	}
	return struct{}{}, n.HoldUpgrade(ctx, req.Hold)
}

// holdings says what the nodes have of a structure, by their own word.
func (n *Node) holdings(ctx context.Context, s id.Structure) (nodestatus.Holdings, error) {
	r, held, err := n.Catalog.Holdings(ctx, s)
	record := nodestatus.Record{Birth: r.Incarnation.Birth, Recovery: r.Incarnation.Recovery, Deleted: r.Deleted, Follows: r.Follows}
	nodes := publicHoldings(held)
	for i, runs := range rpc.AskAll(ctx, 0, held, func(ctx context.Context, h catalog.Holding) bool {
		return h.Err != nil && n.Peers.Running(ctx, h.Node)(h.Err)
	}) {
		nodes[i].Runs = runs
	}
	return nodestatus.Holdings{Record: record, Nodes: nodes}, err
}

// forget gives up a structure of which nothing is left.
func (n *Node) forget(ctx context.Context, lost nodestatus.Lost) (struct{}, error) {
	return struct{}{}, n.Catalog.GiveUpLost(ctx, lost.Structure, lost.Birth)
}

// surveyHoldings asks every live node for its replica of a structure. It needs no quorum.
func (n *Node) surveyHoldings(ctx context.Context, s id.Structure) (nodestatus.Holdings, error) {
	var live []id.Node
	for _, o := range n.Peers.Gossip().Nodes() {
		if o.Alive {
			live = append(live, o.ID)
		}
	}
	return nodestatus.Holdings{Nodes: publicHoldings(n.Catalog.HoldingsOn(ctx, s, live))}, nil
}

func publicHoldings(held []catalog.Holding) (out []nodestatus.Holding) {
	for _, h := range held {
		one := nodestatus.Holding{NodeID: h.Node.String(), Error: nodestatus.Text(h.Err)}
		if h.Life.Birth != 0 {
			one.Life = h.Life.String()
		}
		out = append(out, one)
	}
	return out
}
