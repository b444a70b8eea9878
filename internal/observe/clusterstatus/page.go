package clusterstatus

import (
	"slices"

	"github.com/copycat-replication/copycat/id"
	"github.com/copycat-replication/copycat/internal/placement"
)

// PageStatus is status.json: the cluster's status, and what the page derives from it.
type PageStatus struct {
	Cluster
	Page struct {
		CatalogID    string   `json:"catalog_id"`
		Consequences []int    `json:"consequences"`      // the indexes of the conditions that follow from the cause
		OneVoter     []string `json:"one_voter"`         // the IDs of the listed structures that have one voter, although several nodes may vote
		Primary      string   `json:"primary,omitempty"` // as the nodes spell it
		Standby      string   `json:"standby,omitempty"`
	} `json:"page"`
}

// ForPage selects structures as Select does, and adds what the page needs.
func (c Cluster) ForPage(q Query, namedID func(string) *id.Structure) PageStatus {
	status := PageStatus{Cluster: c.Select(q, namedID)}
	if i := slices.IndexFunc(c.Structures, func(s Structure) bool { return s.Catalog }); i >= 0 {
		status.Page.CatalogID = c.Structures[i].ID
	}
	status.Page.Consequences, status.Page.OneVoter = []int{}, []string{}
	severalVote := c.severalVote()
	for _, s := range status.Structures {
		if severalVote && s.hasOneVoter() {
			status.Page.OneVoter = append(status.Page.OneVoter, s.ID)
		}
	}
	outage := FindOutage(c.Nodes, c.Conditions)
	for i, condition := range c.Conditions {
		if outage.Explains(condition) {
			status.Page.Consequences = append(status.Page.Consequences, i)
		}
	}
	for _, dc := range c.DataCenters {
		if c.Standby != nil && placement.SameDataCenter(dc.Name, c.Standby.Primary) {
			status.Page.Primary = dc.Name
		}
		if c.Standby != nil && placement.SameDataCenter(dc.Name, c.Standby.DataCenter) {
			status.Page.Standby = dc.Name
		}
	}
	return status
}
