package inquiry

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/crypt"
	"github.com/copycat-replication/copycat/raftgroup/api"
)

const (
	// maxAttempts bounds how often one request is sent to subscribers that do not answer it.
	maxAttempts = 3
	// delaysPerStep is how often one step can wait out a read delay. Deleting a sharded store does so to read its
	// map, and then to delete the first shard, the others and the map.
	delaysPerStep = 5
	// followWait is how long a subscriber waits for news before it answers with only a cursor.
	followWait = 5 * time.Second
	// foundFor is how long a result of Find is trusted. A write to a node that has stopped since has an unknown outcome.
	foundFor = 250 * time.Millisecond
)

// Client sends the requests for one incarnation of a structure through a node. It is not safe for concurrent use.
type Client struct {
	Dir     string // or host:port
	At      nodestatus.Location
	Ring    *api.Keyring
	Timeout time.Duration // of one request, beside the read delay

	found Found
	fresh time.Time // until when found may be asked without another Find
}

// Find looks for a subscriber whose key the client has, and returns the structure's kind. That is empty if there
// is none.
func (c *Client) Find(ctx context.Context) (kind string, err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	found, err := Find.Call(ctx, c.Dir, Search{c.At, c.found.Node})
	if err != nil {
		return "", err
	}
	key, keyErr := crypt.DecodeKey(found.Key)
	if c.Ring == nil && found.Key != nil || c.Ring != nil && (keyErr != nil || key.Verify(c.Ring) != nil) {
		found = Found{ReadDelay: found.ReadDelay} // a copy says what is wrong with the keyring
	}
	c.found, c.fresh = found, time.Now().Add(foundFor)
	return found.Kind, nil
}

// StepTimeout is Timeout with allowance for the read delay that Find has learned of.
func (c *Client) StepTimeout() time.Duration { return c.Timeout + delaysPerStep*c.found.ReadDelay }

// Answer is an Answerer. With ErrUnanswered it has yielded nothing.
func (c *Client) Answer(ctx context.Context, req Request, yield func(Row) error) (cursor string, _ error) {
	var asked []id.Node
	for range maxAttempts {
		if !time.Now().Before(c.fresh) {
			if _, err := c.Find(ctx); err != nil {
				return "", err
			}
		}
		c.fresh = time.Time{}
		if c.found.Node.IsZero() || slices.Contains(asked, c.found.Node) {
			break
		}
		asked = append(asked, c.found.Node)
		a, err := c.exchange(ctx, req)
		switch {
		case err != nil && req.Writes():
			return "", fmt.Errorf("%w: %w", api.ErrOutcomeUnknown, err)
		case err != nil && ctx.Err() != nil:
			return "", err
		case err != nil, a.Unanswered:
			continue
		case a.Full:
			return "", ErrUnanswered
		}
		for _, row := range a.Rows {
			if err := yield(row); err != nil {
				return "", err
			}
		}
		if a.Error != "" {
			return "", errors.New(a.Error)
		}
		return a.Cursor, nil
	}
	return "", ErrUnanswered
}

func (c *Client) exchange(ctx context.Context, req Request) (answer, error) {
	timeout := c.StepTimeout()
	if req.waits() {
		timeout += 2 * followWait
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// The subscriber gives up before the node that relays its answer, so that the error names the cause.
	e := Envelope{Group: c.At.Group, Node: c.found.Node, Key: c.found.Key, Within: timeout * 8 / 10, Wait: followWait + 2*c.found.ReadDelay, Writes: req.Writes()}
	key, _ := crypt.DecodeKey(e.Key) // Find has checked it
	var err error
	if e.Body, err = encode(req); err == nil && c.Ring != nil {
		e.Body, err = key.Seal(c.Ring, purpose(e.Group.Structure), random, e.Body)
	}
	if err != nil {
		return answer{}, err
	}
	reply, err := Ask.Call(ctx, c.Dir, e)
	if err != nil || reply.Body == nil {
		return answer{Unanswered: true}, err
	}
	if c.Ring != nil {
		if reply.Body, err = key.Open(c.Ring, crypt.AnswerTo(e.Body), reply.Body); err != nil {
			return answer{}, err
		}
	}
	return decode[answer](reply.Body)
}
