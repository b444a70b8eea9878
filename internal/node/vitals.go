package node

import (
	"time"

	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/vfs"
)

// measureDisk notes the volume's space for vitals and metrics, which must not wait for a disk that hangs.
func (n *Node) measureDisk() {
	if space, err := vfs.SpaceOf(n.stores.FS, n.stores.Path); err == nil {
		n.space.Store(&space)
	} else {
		n.space.Store(nil)
	}
}

func (n *Node) vitals() clusterstatus.Vitals {
	v := clusterstatus.Vitals{CertificateExpiry: n.certificates.Load().Expiry()}
	if space := n.space.Load(); space != nil {
		v.FreeBytes = max(space.Free, 1) // zero means unknown
	}
	if last := max(n.stores.Dir.Identity().LastBackup, n.archiving.Status().Covered); last > 0 {
		v.LastBackup = time.Unix(last, 0).UTC()
	}
	return v
}
