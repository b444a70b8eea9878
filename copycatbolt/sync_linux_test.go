package copycatbolt

import (
	"fmt"
	"runtime"
	"testing"
	"time"
	"unsafe"

	bolt "go.etcd.io/bbolt"
	"golang.org/x/sys/unix"

	"github.com/copycat-replication/copycat"
)

// failSecondSync makes the second fdatasync of the calling goroutine fail. In a commit, that one follows the meta page.
// Its own goroutine runs until the process ends.
func failSecondSync() error {
	runtime.LockOSThread()
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_FDATASYNC, Jf: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	calls, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return errno
	}
	go func() {
		for answered := 0; ; {
			var call [10]uint64
			if _, _, errno := unix.Syscall(unix.SYS_IOCTL, calls, unix.SECCOMP_IOCTL_NOTIF_RECV, uintptr(unsafe.Pointer(&call))); errno != 0 {
				time.Sleep(time.Millisecond)
				continue
			}
			answer := struct {
				id, value    uint64
				errno, flags int32
			}{id: call[0], flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
			if answered == 1 {
				answer.errno, answer.flags = -int32(unix.EIO), 0
			}
			if _, _, errno := unix.Syscall(unix.SYS_IOCTL, calls, unix.SECCOMP_IOCTL_NOTIF_SEND, uintptr(unsafe.Pointer(&answer))); errno == 0 {
				answered++
			}
		}
	}()
	return nil
}

func TestFailedSyncChangesNothingForARunningReader(t *testing.T) {
	if !inChild(t) {
		return
	}
	const keys = 500
	commits := 0
	setAll := adapt(t, func(tx *Tx, value string, _ copycat.Commit) (int, error) {
		tx.OnCommit(func() { commits++ })
		items, err := tx.CreateBucketIfNotExists(itemsBucket)
		for i := 0; err == nil && i < keys; i++ {
			err = items.Put(numbered(i), []byte(value))
		}
		return 0, err
	})
	wantAll := func(value string) func(*bolt.Tx) error {
		return func(tx *bolt.Tx) error {
			seen := map[string]int{}
			err := tx.Bucket(itemsBucket).ForEach(func(_, value []byte) error {
				seen[string(value)]++
				return nil
			})
			if seen[value] != keys || len(seen) != 1 {
				return fmt.Errorf("a reader of %q sees %v", value, seen)
			}
			return err
		}
	}
	s := emptyCopy(t)
	first := s.current
	first.NoSync = false
	check(t, s.applyAll(entryOf(t, 1, "before"), setAll))

	armed, written := make(chan error), make(chan error, 2)
	check(t, s.read(func(reader *bolt.Tx) error {
		go func() {
			armed <- failSecondSync()
			written <- s.applyAll(entryOf(t, 2, "during"), setAll)
			written <- s.applyAll(entryOf(t, 3, "after!"), setAll)
		}()
		if err := <-armed; err != nil {
			t.Skip("no seccomp: ", err)
		}
		await(t, "a new handle or both writes", func() bool {
			f, err := s.acquire()
			check(t, err)
			defer s.release(f)
			return f != first || len(written) == 2
		})
		check(t, wantAll("before")(reader))
		check(t, s.read(wantAll("during"))) // a new reader does not wait
		if len(written) > 0 {
			t.Error("the writer has not waited for the reader")
		}
		return nil
	}))
	check(t, <-written)
	check(t, <-written)
	check(t, s.read(wantAll("after!")))
	if commits != 3 {
		t.Errorf("3 changes have called OnCommit %d times", commits)
	}
	_, err := openStore(s.path)
	wantError(t, err, ErrLocked)
}
