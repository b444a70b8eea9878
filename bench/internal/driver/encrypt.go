package driver

import (
	"crypto/sha256"

	"github.com/copycat-replication/copycat"
)

// newNode starts a node. With -encrypt all its subscriptions have a keyring, and with -key it has a cluster key.
// Both are the same in every process.
func (s *settings) newNode(cfg *copycat.Config) (copycat.CopyCat, error) {
	secret := sha256.Sum256([]byte("bench"))
	ring, err := copycat.NewKeyring(1, secret[:])
	if err != nil {
		return nil, err
	}
	if s.key && len(cfg.ClusterKey) == 0 {
		cfg.ClusterKey = secret[:]
	}
	node, err := copycat.NewCopyCat(cfg)
	if err != nil || !s.encrypt {
		return node, err
	}
	return copycat.Encrypted(node, ring)
}
