package procrig

import (
	"encoding/json"
	"fmt"

	"github.com/copycat-replication/copycat"
)

// Service is test code that runs in the nodes' processes. Pass it to Child and invoke it with Call.
type Service struct {
	name   string
	handle func(copycat.CopyCat, json.RawMessage) (json.RawMessage, error)
}

// NewService makes a service whose requests and answers travel as JSON. Calls of handle may overlap.
func NewService[Q, A any](name string, handle func(copycat.CopyCat, Q) A) Service {
	return Service{name, func(node copycat.CopyCat, data json.RawMessage) (json.RawMessage, error) {
		var q Q
		if err := json.Unmarshal(data, &q); err != nil {
			return nil, fmt.Errorf("request %s: %w", name, err)
		}
		return json.Marshal(handle(node, q))
	}}
}

func (c *child) callService(r request) (json.RawMessage, error) {
	for _, s := range c.services {
		if s.name == r.Do {
			node, _, err := c.started()
			if err != nil {
				return nil, err
			}
			return s.handle(node, r.With)
		}
	}
	return nil, fmt.Errorf("unknown request %q", r.Do)
}

// Process is one process of a node. Unlike Node, it is safe for concurrent use.
type Process struct{ process *process }

// Process returns the current process of a running node.
func (n *Node) Process() Process { return Process{n.process} }

// Call invokes a service. After ErrGone or ErrNoAnswer the request may or may not have run.
func Call[A, Q any](p Process, service string, q Q) (A, error) {
	var a A
	err := p.process.call(service, q, &a, callPatience)
	return a, err
}
