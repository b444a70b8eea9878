package nodestatus

import (
	"slices"
	"time"

	"github.com/copycat-replication/copycat/id"
)

// Promote makes the node's data center the primary one, after the loss of the other. It may be repeated.
var Promote = Operation[PromoteRequest, Promotion]{Path: "/promote"}

// PromoteRequest is copycat.PromoteOptions.
type PromoteRequest struct {
	DryRun           bool `json:"dry_run"`
	Force            bool `json:"force"`
	OtherSiteStopped bool `json:"other_site_stopped,omitempty"`
}

// Promotion is copycat.Promotion, with the reason if it was refused.
type Promotion struct {
	DataCenter string     `json:"data_center"`
	Structures []Promoted `json:"structures"`
	Refusal    Refusal    `json:"refusal,omitempty"`
}

// HasRebuilds is false for a repeated promotion that found nothing left to do.
func (p Promotion) HasRebuilds() bool {
	return slices.ContainsFunc(p.Structures, func(s Promoted) bool { return s.Action == ActionRebuild })
}

// Promoted is copycat.PromotedStructure.
type Promoted struct {
	ID       id.Structure  `json:"id"`
	Name     string        `json:"name,omitempty"`
	Catalog  bool          `json:"catalog,omitempty"`
	Action   Action        `json:"action"`
	NodeID   string        `json:"node_id,omitempty"`
	NodeName string        `json:"node_name,omitempty"`
	Age      time.Duration `json:"age_ns,omitempty"`
	Note     string        `json:"note,omitempty"`
}

// Action is copycat.PromotionAction, which documents the values.
type Action string

// The actions of a promotion.
const (
	ActionRebuild   Action = "rebuild"
	ActionKeep      Action = "keep"
	ActionNoCopy    Action = "no copy"
	ActionNoStandby Action = "no standby"
)

// Resume ends the wait of the node's data center for the other one. It may be repeated.
var Resume = Operation[struct{}, Resumed]{Path: "/resume"}

// Resumed is the answer to Resume.
type Resumed struct {
	Nodes int `json:"nodes"` // that were waiting
}
