package calls

import (
	"context"
	"encoding/binary"
	"math/rand/v2"

	"github.com/copycat-replication/copycat/bench/internal/load"
)

const (
	mixedKeyCount = 100_000
	// zipfExponent is close to YCSB's 0.99. The standard library needs more than 1.
	zipfExponent = 1.01
)

// prepareMixed writes one caller's share of the keys, and returns a call that gets and puts in turn.
// The values are random, so that a system gains nothing by compressing them.
func (s *system) prepareMixed(ctx context.Context, p load.Plan, caller int) (call, error) {
	node := caller % p.Nodes
	var seed [32]byte
	binary.LittleEndian.PutUint64(seed[:], uint64(caller))
	source := rand.NewChaCha8(seed)
	for i := caller; i < len(s.keys); i += p.Outstanding {
		value := make([]byte, p.Payload)
		_, _ = source.Read(value) // it never fails
		if err := s.store.Put(ctx, node, s.keys[i], value); err != nil {
			return nil, err
		}
	}
	ranks := rand.NewZipf(rand.New(source), zipfExponent, 1, uint64(len(s.keys)-1))
	puts := caller%2 == 0
	return func(ctx context.Context, payload []byte) error {
		key := s.keys[ranks.Uint64()]
		puts = !puts
		if puts {
			return s.store.Put(ctx, node, key, payload)
		}
		return s.get(ctx, node, key, p.Payload)
	}, nil
}
