package health

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/internal/fault"
	"github.com/copycat-replication/copycat/internal/node/cluster/peers"
	"github.com/copycat-replication/copycat/internal/node/disk/datadir"
	"github.com/copycat-replication/copycat/internal/observe/condition"
	"github.com/copycat-replication/copycat/internal/transport"
	"github.com/copycat-replication/copycat/wal"
)

// stalledAfter is how long the log may take for one write.
const stalledAfter = 2 * time.Second

func (f *Facts) storageConditions() []Condition {
	found, faults, loss := f.writeConditions(), f.LogFaults, f.LogLoss
	if faults.LostEntries > 0 {
		loss = fmt.Errorf("log entries are unreadable (entries: %d, replicas: %d)", faults.LostEntries, faults.LostGroups)
	}
	if loss != nil {
		found = append(found, Condition{
			Kind: condition.LogLost, Severity: condition.Warning, Cause: fmt.Errorf("%w: %w", datadir.ErrUnusable, loss),
			Remedy: "check the disk; other replicas repair this node, and a structure without any must be restored from a backup",
		})
	}
	if faults.Cold != nil {
		found = append(found, Condition{
			Kind: condition.ColdStoreFailed, Severity: condition.Warning, Cause: fmt.Errorf("%w: cold store: %w", datadir.ErrUnusable, faults.Cold),
			Remedy: "check the disk and the permissions of wal/cold, then restart the node; if a table is damaged and " +
				"every structure here has a replica elsewhere, move wal/cold away while the node is stopped",
		})
	}
	return found
}

// writeConditions say why the log takes no entries.
func (f *Facts) writeConditions() []Condition {
	switch err := f.LogHealth; {
	case errors.Is(err, wal.ErrFailed):
		return []Condition{{
			Kind: condition.StorageFailed, Severity: condition.Critical, Cause: err,
			Remedy: "check the disk and the data directory, then restart the node",
		}}
	case errors.Is(err, wal.ErrDiskFull):
		return []Condition{{
			Kind: condition.DiskFull, Severity: condition.Critical, Cause: err,
			Remedy: "free disk space, inodes or file descriptors; the node resumes by itself",
		}}
	}
	if wait := f.LogWait; wait >= stalledAfter {
		return []Condition{{
			Kind: condition.LogStalled, Severity: condition.Critical,
			Cause:  fmt.Errorf("%w: a write to the log has been pending for %s", datadir.ErrUnusable, wait.Round(time.Second)),
			Remedy: "check whether the disk is hung, frozen or overloaded; the node resumes by itself",
		}}
	}
	return nil
}

func (f *Facts) configConditions() (found []Condition) {
	if len(f.ConfigWarnings) > 0 { // as one condition: they share its identity
		all := Condition{Kind: condition.SuspectConfig, Severity: condition.Warning, Cause: f.ConfigWarnings[0].Cause, Remedy: f.ConfigWarnings[0].Remedy}
		for _, c := range f.ConfigWarnings[1:] {
			all.Cause, all.Remedy = errors.Join(all.Cause, c.Cause), all.Remedy+"; "+c.Remedy
		}
		found = append(found, all)
	}
	names := f.dataCenters()
	if similar := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return len(peers.Spellings(name, names)) < 2 }); len(similar) > 0 {
		found = append(found, Condition{
			Kind: condition.DataCenterSpelling, Severity: condition.Warning,
			Cause:  fmt.Errorf("%w: %q differ only in spelling, and count as one data center", fault.ErrConfig, similar),
			Remedy: "give all nodes of a site the same DataCenter, and restart them one at a time",
		})
	}
	return found
}

// dataCenters lists the data centers of the live nodes.
func (f *Facts) dataCenters() (names []string) {
	for _, o := range f.Nodes {
		if o.Alive {
			names = append(names, o.DataCenter)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (f *Facts) tlsConditions() []Condition {
	if f.Config.TLS == nil {
		return nil
	}
	invalid, unsuitable := f.Certificates.Check(&f.Config, f.Now)
	found := slices.Concat(
		tlsCondition(condition.CertificateInvalid, condition.Critical, invalid, "check this machine's clock, or renew the certificate; restart the node unless a file or callback supplies it"),
		tlsCondition(condition.CertificateUnsuitable, condition.Warning, unsuitable, "supply a certificate with this node's Hostname as a SAN and the serverAuth and clientAuth usages"),
	)
	if len(f.Config.ClusterKey) > 0 {
		return found
	}
	return append(found, tlsCondition(condition.Unauthenticated, condition.Warning, transport.CheckInboundTLS(f.Config.TLS),
		"set ClusterKey, or use certificates from a CA that is this cluster's alone, with that CA in RootCAs")...)
}

// tlsCondition returns one condition, or none if cause is nil.
func tlsCondition(kind condition.Kind, severity condition.Severity, cause error, remedy string) []Condition {
	if cause == nil {
		return nil
	}
	return []Condition{{Kind: kind, Severity: severity, Cause: fmt.Errorf("%w: %w", fault.ErrConfig, cause), Remedy: remedy}}
}
