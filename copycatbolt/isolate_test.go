package copycatbolt

import (
	"fmt"
	"slices"
	"testing"

	bolt "go.etcd.io/bbolt"

	"github.com/copycat-replication/copycat"
)

// bucketAt creates a bucket and its parents.
func bucketAt(tx *bolt.Tx, path ...string) (b *bolt.Bucket, err error) {
	b = tx.Cursor().Bucket()
	for i := 0; i < len(path) && err == nil; i++ {
		b, err = b.CreateBucketIfNotExists([]byte(path[i]))
	}
	return b, err
}

// Each function is correct in plain bbolt, with one Update for each change.
func TestValuesAreAsAfterACommit(t *testing.T) {
	var buffer []byte
	for name, put := range map[string]func(b *bolt.Bucket, key []byte) error{
		"nil value": func(b *bolt.Bucket, key []byte) error { return b.Put(key, nil) },
		"reused buffer": func(b *bolt.Bucket, key []byte) error {
			buffer = append(buffer[:0], key...)
			return b.Put(key, buffer)
		},
		"reused key": func(b *bolt.Bucket, key []byte) error {
			defer clear(key)
			return b.Put(key, nil)
		},
	} {
		for _, path := range [][]string{nil, {"top"}, {"top", "a", "nested"}} {
			apply := func(tx *bolt.Tx, key string, _ copycat.Commit) (previous string, err error) {
				b, err := bucketAt(tx, path...)
				if err != nil {
					return "", err
				}
				return fmt.Sprintf("%#v", b.Get([]byte(key))), put(b, []byte(key))
			}
			keys := []string{"a", "b", "a", "c", "b"}
			if err := Check(apply, keys); err != nil {
				t.Errorf("%s in %q: %v", name, path, err)
			}
			f := emptyCopy(t)
			_, before := inspectFile(t, f)
			check(t, f.applyAll(entryOf(t, 1, keys...), adapt(t, apply)))
			if _, after := inspectFile(t, f); after != before+1 {
				t.Errorf("%s in %q: %d transactions", name, path, after-before)
			}
		}
	}
}

func TestManyBucketsTakeFewCommits(t *testing.T) {
	const count = 1000
	var names []string
	for i := range count {
		names = append(names, fmt.Sprint(i/2))
	}
	var buffer []byte
	apply := func(tx *bolt.Tx, name string, _ copycat.Commit) (int, error) {
		b, err := bucketAt(tx, name)
		if err != nil {
			return 0, err
		}
		buffer = append(append(buffer[:0], b.Get(itemsBucket)...), name...)
		return 0, b.Put(itemsBucket, buffer)
	}
	f := emptyCopy(t)
	_, before := inspectFile(t, f)
	check(t, f.applyAll(entryOf(t, 1, names...), adapt(t, apply)))
	if _, after := inspectFile(t, f); after-before < 2 || after-before > count/100 {
		t.Errorf("%d changes took %d commits", count, after-before)
	}
	check(t, f.View(func(tx *bolt.Tx) error {
		for _, name := range names {
			if value := string(tx.Bucket([]byte(name)).Get(itemsBucket)); value != name+name {
				t.Fatalf("bucket %s has %q", name, value)
			}
		}
		return nil
	}))
}

func TestOnlyNewValuesAreCopied(t *testing.T) {
	f := emptyCopy(t)
	check(t, f.applyAll(entryOf(t, 1, op{Key: "a", Pad: 5000}), adapt(t, applyOp)))
	var stored, copied []*byte
	check(t, f.applyAll(entryOf(t, 2, "first", "second", "third"), adapt(t, func(tx *bolt.Tx, name string, _ copycat.Commit) (int, error) {
		stored = append(stored, &tx.Bucket(itemsBucket).Get([]byte("a"))[0])
		if first := tx.Bucket([]byte("first")); first != nil {
			copied = append(copied, &first.Get([]byte("a"))[0])
		}
		b, err := bucketAt(tx, name)
		if err != nil {
			return 0, err
		}
		return 0, b.Put([]byte("a"), []byte(name))
	})))
	if len(slices.Compact(stored)) != 1 || len(slices.Compact(copied)) != 1 {
		t.Error("a value was copied because another bucket has the same key")
	}
}

// Without a commit between the two changes, Last does not return.
func TestLastAfterAnotherChangeHasEmptiedTheBucket(t *testing.T) {
	f := emptyCopy(t)
	apply := adapt(t, func(tx *bolt.Tx, what string, _ copycat.Commit) (last []byte, err error) {
		b, err := bucketAt(tx, "top", "nested")
		if err != nil {
			return nil, err
		}
		c := b.Cursor()
		switch what {
		case "fill":
			for i := 0; i < 200 && err == nil; i++ {
				err = b.Put(fmt.Append(nil, i), make([]byte, 1000))
			}
		case "clear":
			for key, _ := c.First(); key != nil && err == nil; key, _ = c.First() {
				err = c.Delete()
			}
		case "last":
			last, _ = c.Last()
		}
		return last, err
	})
	check(t, f.applyAll(entryOf(t, 1, "fill"), apply))
	_, before := inspectFile(t, f)
	check(t, f.applyAll(entryOf(t, 2, "clear", "last", "fill", "clear", "last"), apply))
	if content, after := inspectFile(t, f); content != "top#0{nested#0{}}" || after != before+2 {
		t.Errorf("%d transactions have left %q", after-before, content)
	}
}
