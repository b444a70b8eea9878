// Package receipt tells the rest of the node how much the consumer of a channel subscription has received.
//
// The functions take the value that embeds a Probe, so that embedding it exports no method.
package receipt

// State describes a commit channel at one moment. A nil counts like a commit.
type State struct {
	// Current says that Sent covers everything that was committed before the subscription began.
	Current bool
	// Sent commits were put into the channel, and at least Received of them were taken out.
	Sent, Received int64
	// SnapshotDue says that the consumer has yet to call the SnapshotConsumer.
	SnapshotDue bool
	// SnapshotBytes is the size of what that last returned.
	SnapshotBytes int64
}

// Probe connects a subscription with its observers. The zero value reports the zero State.
type Probe struct{ read func() State }

type holder interface{ probe() *Probe }

func (p *Probe) probe() *Probe { return p }

// Provide sets the source of the State, before the subscription is shared. read must be safe for concurrent use.
func Provide(subscription holder, read func() State) { subscription.probe().read = read }

// Of returns the subscription's State.
func Of(subscription holder) State {
	if read := subscription.probe().read; read != nil {
		return read()
	}
	return State{}
}
