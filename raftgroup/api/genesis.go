package api

import (
	"github.com/copycat-replication/copycat/id"
)

// Token names one attempt at a birth.
type Token [16]byte

// Genesis is what every replica of a group starts from: the same everywhere.
type Genesis struct {
	Group   id.Group // the incarnation is zero until the birth is decided
	Members map[id.Replica]id.Node
	Options Options
	Token   Token
}
