package copycatbolt

import bolt "go.etcd.io/bbolt"

// flusher hands the writes of an overlay to its bbolt transaction. The overlay cannot be used afterwards.
type flusher struct {
	sum     digest  // of the file, which it keeps current
	changed *keySet // nil if nobody asks
}

// flush writes n and the buckets below it. b is the stored bucket, or a new one.
func (f *flusher) flush(n *node, b *bolt.Bucket) error {
	if n.fill != 0 {
		b.FillPercent = n.fill
	}
	if stored := b.Sequence(); n.sequence != stored && n.parent != nil {
		f.sum += bucketDigest(n.path, n.sequence) - bucketDigest(n.path, stored)
		f.changed.add(n.path, []byte(sequenceKey))
		if err := b.SetSequence(n.sequence); err != nil {
			return err
		}
	}
	if n.written != nil {
		if err := f.removeHidden(n, b); err != nil {
			return err
		}
		if err := f.addWritten(n, b); err != nil {
			return err
		}
	}
	for name, child := range n.children {
		if err := f.flush(child, b.Bucket([]byte(name))); err != nil {
			return err
		}
	}
	return nil
}

func (f *flusher) removeHidden(n *node, b *bolt.Bucket) (err error) {
	for name, old := range n.hidden {
		f.changed.add(n.path, old.key)
		if old.isBucket() {
			err = f.removeBucket(b, n.path, []byte(name))
		} else {
			f.sum -= valueDigest(n.path, old.key, old.value)
			if next, _ := n.written.Get(old); !next.isValue() { // otherwise Put replaces it
				err = b.Delete(old.key)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *flusher) removeBucket(parent *bolt.Bucket, path bucketPath, name []byte) error {
	sum, err := scanBucket(parent.Bucket(name), path.child(name), func(path bucketPath, key []byte) error {
		f.changed.add(path, key)
		return nil
	})
	if err != nil {
		return err
	}
	f.sum -= sum
	return parent.DeleteBucket(name)
}

func (f *flusher) addWritten(n *node, b *bolt.Bucket) (err error) {
	n.written.Ascend(func(e entry) bool {
		f.changed.add(n.path, e.key)
		if e.isBucket() {
			f.sum += bucketDigest(n.path.child(e.key), 0)
			_, err = b.CreateBucket(e.key)
		} else {
			f.sum += valueDigest(n.path, e.key, e.value)
			err = b.Put(e.key, e.value)
		}
		return err == nil
	})
	return err
}
