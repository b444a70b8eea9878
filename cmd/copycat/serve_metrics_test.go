package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

func TestServeAddsProcessMetrics(t *testing.T) {
	t.Parallel()
	var web adminHandler
	noError(t, web.attach(start(t, config(t, "berlin"))))
	ask := func(method, path string) string {
		answer := httptest.NewRecorder()
		web.ServeHTTP(answer, httptest.NewRequestWithContext(t.Context(), method, path, nil))
		return answer.Body.String()
	}
	parser := expfmt.NewTextParser(model.LegacyValidation)
	families := result(parser.TextToMetricFamilies(strings.NewReader(ask(http.MethodGet, "/metrics"))))(t)
	for _, name := range []string{"go_goroutines", "process_start_time_seconds", "copycat_build_info", "copycat_disk_free_bytes", "copycat_disk_size_bytes"} {
		if series := families[name].GetMetric(); len(series) != 1 || series[0].GetGauge().GetValue() <= 0 {
			t.Errorf("%s is %v, want one positive value", name, series)
		}
	}
	if others := ask(http.MethodPost, "/metrics") + ask(http.MethodGet, "/livez"); strings.Contains(others, "go_goroutines") {
		t.Errorf("other answers have metrics: %s", others)
	}
}
