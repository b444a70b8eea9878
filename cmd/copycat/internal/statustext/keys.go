package statustext

import (
	"fmt"
	"strings"

	"github.com/copycat-replication/copycat/cmd/copycat/internal/display"
	"github.com/copycat-replication/copycat/internal/control/nodestatus"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
)

// statusWithKeys is a node's status with the keys, the standby and the upgrade of its whole cluster, which its own replicas do not show.
type statusWithKeys struct {
	nodestatus.Status
	Keys    clusterstatus.Keys     `json:"cluster_keys"`
	Standby *clusterstatus.Standby `json:"standby,omitempty"`
	Upgrade *clusterstatus.Upgrade `json:"upgrade,omitempty"`
}

// withClusterKeys completes a node's status from its survey, which has failed if err is not nil.
func withClusterKeys(s nodestatus.Status, c clusterstatus.Cluster, err error) statusWithKeys {
	if err == nil && c.Keys != nil {
		return statusWithKeys{s, *c.Keys, c.Standby, c.Upgrade}
	}
	keys := clusterstatus.Keys{Needed: []clusterstatus.KeyUse{}, Unknown: "this node's release does not collect them"}
	if err != nil {
		keys.Unknown = "the node did not survey its cluster: " + err.Error()
	}
	return statusWithKeys{s, keys, nil, nil}
}

// PrintKeys adds a line about the cluster's keys, unless it needs none.
func PrintKeys(out *display.Printer, k clusterstatus.Keys) {
	if text := k.String(); text != "" {
		out.Line("\nkeys     %s", display.Printable(text))
	}
}

// KeysCell lists a structure's keys.
func KeysCell[Key ~uint32](keys []Key, unknown bool) string {
	var words []string
	for _, key := range keys {
		words = append(words, fmt.Sprint(key))
	}
	if unknown {
		words = append(words, "unknown")
	}
	if len(words) == 0 {
		return "-"
	}
	return strings.Join(words, ",")
}
