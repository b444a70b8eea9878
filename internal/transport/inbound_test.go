package transport

import "testing"

func TestOnlyTheDialedNodeHasInbound(t *testing.T) {
	t.Parallel()
	c := tcpCluster(t)
	heard := newRecorder()
	dialer, dialed := c.start(c.config(1, newRecorder())), c.start(c.config(2, heard))
	if dialed.HasInbound() {
		t.Error("an inbound connection before any dial")
	}
	if err := dialer.Send(nodeID(2), Message{Group: groupID(1), Payload: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	await(t, heard.messages, "the message")
	if dialer.HasInbound() || !dialed.HasInbound() {
		t.Errorf("the dialer has an inbound connection: %t; the dialed node: %t", dialer.HasInbound(), dialed.HasInbound())
	}
}
