package main

import (
	"errors"
	"net/http"
	"path"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/common/expfmt"
)

// withProcessMetrics appends the standard process_ and go_ metrics to those of an admin.Handler. The library
// leaves them out, because they belong to the host program.
func withProcessMetrics(node http.Handler) (http.Handler, error) {
	registry := prometheus.NewRegistry()
	if err := errors.Join(
		registry.Register(collectors.NewGoCollector()),
		registry.Register(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{})),
	); err != nil {
		return nil, err
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		node.ServeHTTP(w, r)
		if r.Method != http.MethodGet || path.Base(r.URL.Path) != "metrics" {
			return
		}
		families, _ := registry.Gather() // after an error, it still returns what it could collect
		for _, family := range families {
			if _, err := expfmt.MetricFamilyToText(w, family); err != nil {
				return // the client is gone
			}
		}
	}), nil
}
