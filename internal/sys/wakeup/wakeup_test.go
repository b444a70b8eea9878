package wakeup

import "testing"

func TestNotificationsCoalesce(t *testing.T) {
	c := make(chan struct{}, 1)
	Send(c)
	Send(c)
	Send(nil)
	if len(c) != 1 {
		t.Errorf("the channel holds %d tokens", len(c))
	}
}
