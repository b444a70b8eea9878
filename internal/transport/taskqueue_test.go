package transport

import (
	"testing"
	"testing/synctest"
	"time"
)

func (tn *turn) isGranted() bool {
	select {
	case <-tn.granted:
		return true
	default:
		return false
	}
}

func TestVotersNeverWaitForTheTasksOfOtherPeers(t *testing.T) {
	var q taskQueue
	q.onAnswerInTime()
	for _, nonVoting := range []bool{true, false} {
		var first *turn
		for i := range maxTasks {
			added, mustWait := q.join(nodeID(byte(i)), nonVoting, time.Hour)
			if mustWait {
				t.Fatalf("non-voting %v: task %d waits", nonVoting, i)
			}
			if i == 0 {
				first = added
			}
		}
		extra, mustWait := q.join(nodeID(maxTasks), nonVoting, time.Hour)
		if !mustWait || extra.isGranted() {
			t.Errorf("non-voting %v: more than %d tasks run", nonVoting, maxTasks)
		}
		if q.leave(first); !extra.isGranted() {
			t.Errorf("non-voting %v: a task waits beside a free slot", nonVoting)
		}
	}
}

func TestOneTaskRunsWhileNobodyAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var q taskQueue
		q.onAnswerInTime()
		time.Sleep(2 * time.Second)
		first, _ := q.join(nodeID(1), true, time.Second)
		pod, _ := q.join(nodeID(2), true, time.Second)
		voter, _ := q.join(nodeID(3), false, time.Second)
		last, _ := q.join(nodeID(4), false, time.Second)
		if !first.isGranted() || pod.isGranted() || voter.isGranted() {
			t.Fatal("the first task does not run alone")
		}
		if q.leave(first); !voter.isGranted() || pod.isGranted() || last.isGranted() {
			t.Fatal("the first voter's task does not run next, and alone")
		}
		if q.onAnswerInTime(); !pod.isGranted() || !last.isGranted() {
			t.Error("tasks wait although a peer answers")
		}
	})
}

func TestCheckDoesNotWaitForItsPeersSearch(t *testing.T) {
	var q taskQueue
	q.join(nodeID(1), false, time.Second)
	if _, mustWait := q.join(nodeID(1), false, time.Second); mustWait {
		t.Error("the check waits")
	}
}
