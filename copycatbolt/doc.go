// Package copycatbolt replicates a bbolt database. Every process has the whole database in a file of its own.
//
//	db, err := copycatbolt.OpenDatabase(ctx, cc, "shop", "shop.db")
//	...
//	err = db.Update(ctx, func(tx *copycatbolt.Tx) error {
//		stock, err := tx.CreateBucketIfNotExists([]byte("stock"))
//		if err != nil {
//			return err
//		}
//		return stock.Put([]byte("tea"), []byte("2"))
//	})
//
// [Database.Update] runs a function in this process, and replicates its effects. [Database.Read] reads the local copy.
// For keys that many callers write at once, [Open] also takes an [Apply] function, which runs on every copy.
// [WithImport] brings an existing database into the cluster. In the repository, docs/guide/bbolt.md is the manual.
//
// # How it works
//
// The state machine is a [copycat.Durable] under [copycat.KeepOpen]. Each transaction applies all changes that are waiting,
// and stores its position in [MetaBucket]. A restart therefore continues where the file stands.
//
// bbolt's own types show its pages, which differ between copies. So a [Tx] keeps its writes in memory, above a bbolt
// transaction that has none, and hands them to bbolt just before the commit. A rejected change is undone in memory.
//
// Update runs its function on a read transaction. Its change has the writes, the ranges of keys that were read, and one hash
// of their content. Each copy computes that hash again, and rejects the change if the hash differs.
//
// A snapshot lists the buckets, sequences, keys and values of a read transaction in order. It has no free pages and
// does not depend on the page layout. Each write also updates a digest of the content, which is stored with the position.
//
// # Files
//
// A snapshot is loaded into PATH.restoring, which then replaces PATH by a rename. Readers see the old or the new
// database, also after a crash. Compact works in the same way. So does Open when it creates a database, and it removes
// a PATH.restoring that a crash has left. The new file gets the owner, the group and the mode of the old one.
//
// After a promotion, a recovery or an undo, the file may have changes that the cluster has discarded. It is replaced
// too, and remains as PATH.replaced until you delete it. An earlier PATH.replaced is renamed to PATH.replaced.1,
// PATH.replaced.2 and so on.
//
// Each open file reserves its size plus 64 GiB of address space, which takes no memory. Once the file outgrows that, a
// write may have to wait for a snapshot or a long View, until the next restart. While a snapshot is written, bbolt
// cannot reuse pages, so the file may grow.
//
// Windows cannot rename over an open file, so there Open fails with errors.ErrUnsupported.
package copycatbolt

// Design decisions about updates and changes:
//
//   - The queue in which conflicting updates take turns is not replicated state. Every copy validates
//     each update anyway, so the queue affects only fairness, and needs no place in snapshots or digests.
//   - A panic in an Apply function rejects the change. Otherwise one bad request would stop every copy.
