package node

import (
	"time"

	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// measureDisk notes the free space for vitals, which must not wait for a disk that hangs.
func (n *Node) measureDisk() {
	if free, err := n.stores.FS.Free(n.stores.Path); err == nil {
		n.freeBytes.Store(max(free, 1))
	} else {
		n.freeBytes.Store(0)
	}
}

func (n *Node) vitals() clusterstatus.Vitals {
	v := clusterstatus.Vitals{FreeBytes: n.freeBytes.Load(), CertificateExpiry: n.certificates.Load().Expiry()}
	if last := max(n.stores.Dir.Identity().LastBackup, n.archiving.Status().Covered); last > 0 {
		v.LastBackup = time.Unix(last, 0).UTC()
	}
	return v
}
