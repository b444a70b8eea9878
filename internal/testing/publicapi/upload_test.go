package publicapi

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/testing/modelrig"
)

func TestUploadReportsAFullDisk(t *testing.T) {
	inShell(t, 1, func(s shell) {
		modelrig.Is(s, s.create(0), nil)
		s.put(0, "k", "v")
		ctx, node := s.standIn(0, "m")
		at := modelrig.Must(nodestatus.Locate.Call(ctx, node.Dir, node.ID))(s)
		tail := modelrig.Must(nodestatus.Tail.Call(ctx, node.Dir, nodestatus.TailRequest{Location: at}))(s)
		for attempt := range 2 { // a failed upload does not block the next one
			s.FreeDisk(0)
			part := nodestatus.SnapshotPart{Location: at, Index: tail.Index, Upload: fmt.Sprint(attempt), Data: []byte("x")}
			part.Node = modelrig.Must(nodestatus.StoreSnapshot.Call(ctx, node.Dir, part))(s)
			s.FillDisk(0, 0)
			part.Data = make([]byte, 1<<20)
			var err error
			for sent := 0; err == nil && sent < 16; sent++ {
				_, err = nodestatus.StoreSnapshot.Call(ctx, node.Dir, part)
				synctest.Wait()
			}
			if !strings.Contains(fmt.Sprint(err), "no space left") {
				s.Fatalf("the upload ends with %v", err)
			}
		}
		s.FillDisk(0, 4<<20) // enough for the log, but not for the reserve beside a snapshot
		for attempt := range 10 {
			part := nodestatus.SnapshotPart{Location: at, Index: tail.Index, Upload: fmt.Sprint("first", attempt), Data: []byte("x")}
			if _, err := nodestatus.StoreSnapshot.Call(ctx, node.Dir, part); !strings.Contains(fmt.Sprint(err), "no space left") {
				s.Fatalf("the first part gets %v", err)
			}
		}
	})
}
