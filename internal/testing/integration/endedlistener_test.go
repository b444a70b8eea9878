//go:build system

package integration

import (
	"errors"
	"net"
	"slices"
	"strconv"
	"testing"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/testing/virtual"
)

// multiplexed is a listener that ends with an error of its own.
type multiplexed struct {
	net.Listener
	ended error
}

func (l multiplexed) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, l.ended
	}
	return c, nil
}

func TestListenerThatEndsRaisesACondition(t *testing.T) {
	t.Parallel()
	for _, ended := range []error{net.ErrClosed, errors.New("the session is shut down")} {
		virtual.RunEmpty(t, func(t *testing.T, c *virtual.Cluster) {
			i := c.Add(func(int, *copycat.Config) {})
			l, err := c.Net.Host(virtual.Host(i)).Listen(":" + strconv.Itoa(c.Config(i).CopyCatPort))
			noErrors(t, err)
			c.Config(i).Listener = multiplexed{l, ended}
			noErrors(t, c.Start(i), l.Close())
			waitStatus(t, c.Node(i), "the condition", func(s copycat.Status) bool {
				return slices.ContainsFunc(s.Conditions, func(one copycat.Condition) bool {
					return one.Kind == copycat.ConditionAddressUnreachable && errors.Is(one.Cause, ended)
				})
			})
		})
	}
}
