package admin

import (
	"encoding/json"
	"net/http"
	"time"

	"github.com/copycat-replication/copycat"
	"github.com/copycat-replication/copycat/internal/observe/clusterstatus"
	"github.com/copycat-replication/copycat/internal/sys/iolock"
)

// A survey is reused for a time that grows with its cost: 1 s, or 5 s with 10,000 structures.
const (
	minReuse          = time.Second
	reusePerStructure = 500 * time.Microsecond
)

// clusterCache makes the load on the cluster independent of the number of requests.
type clusterCache struct {
	survey func() (clusterstatus.Survey, error)

	mu      iolock.Mutex // held during a survey, so that concurrent requests share it
	status  clusterstatus.Cluster
	expires time.Time
}

func (c *clusterCache) get() (clusterstatus.Cluster, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.expires) {
		return c.status, nil
	}
	survey, err := c.survey()
	if err != nil {
		return clusterstatus.Cluster{}, err
	}
	c.status = clusterstatus.Merge(survey)
	c.expires = time.Now().Add(max(minReuse, time.Duration(c.status.Totals.Structures)*reusePerStructure))
	return c.status, nil
}

func (h *handler) serveStatus(w http.ResponseWriter, r *http.Request) {
	if h.cluster == nil {
		http.Error(w, "cluster status needs the value that copycat.NewCopyCat returned", http.StatusNotImplemented)
		return
	}
	query, err := clusterstatus.ParseQuery(r.URL.RawQuery)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	status, err := h.cluster.get()
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(status.ForPage(query, copycat.NamedID)) // fails only if the client is gone
}
