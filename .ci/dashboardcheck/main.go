// Command dashboardcheck fails unless a Grafana dashboard matches the schema, and each of its queries returns data.
//
//	dashboardcheck FILE URL
//
// URL is that of a Prometheus with the job copycat. This is a module of its own, to keep Grafana's SDK out of the library's go.mod.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/grafana/grafana-foundation-sdk/go/cog"
	"github.com/grafana/grafana-foundation-sdk/go/dashboard"
	"github.com/grafana/grafana-foundation-sdk/go/prometheus"
	"github.com/grafana/grafana-foundation-sdk/go/timeseries"
)

// patience is how long the cluster may take to produce data for all queries.
const patience = 2 * time.Minute

var (
	variables   = strings.NewReplacer("$job", "copycat", "$instance", ".*", "$__rate_interval", "1m")
	labelValues = regexp.MustCompile(`^label_values\((.+), (\w+)\)$`)
	legendLabel = regexp.MustCompile(`\{\{(\w+)\}\}`)
)

// query is a PromQL expression, and the labels that the dashboard reads from its result.
type query struct {
	expr   string
	labels []string
}

func main() {
	log.SetFlags(0)
	if len(os.Args) != 3 {
		log.Fatal("usage: dashboardcheck FILE URL")
	}
	queries, err := readQueries(os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	deadline := time.Now().Add(patience)
	for range time.Tick(time.Second) {
		var failures []error
		for _, q := range queries {
			if err := q.run(os.Args[2]); err != nil {
				failures = append(failures, fmt.Errorf("%s: %w", q.expr, err))
			}
		}
		if len(failures) == 0 {
			break
		}
		if time.Now().After(deadline) {
			log.Fatal(errors.Join(failures...))
		}
	}
	log.Printf("the schema is valid, and all %d queries return data", len(queries))
}

// readQueries validates a dashboard, and returns the queries of its panels and variables.
func readQueries(file string) ([]query, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	cog.NewRuntime().RegisterDataqueryVariant(prometheus.VariantConfig())
	cog.NewRuntime().RegisterPanelcfgVariant(timeseries.VariantConfig())
	// On success, the strict decoder returns an empty list of errors and leaves the panels unset. So it only checks.
	err = new(dashboard.Dashboard).UnmarshalJSONStrict(text)
	if faults, isList := errors.AsType[cog.BuildErrors](err); len(faults) > 0 || err != nil && !isList {
		return nil, err
	}
	var board dashboard.Dashboard
	if err := errors.Join(json.Unmarshal(text, &board), board.Validate()); err != nil {
		return nil, err
	}
	var panels []dashboard.Panel
	for _, p := range board.Panels {
		if p.RowPanel != nil {
			panels = append(panels, p.RowPanel.Panels...)
		} else {
			panels = append(panels, *p.Panel)
		}
	}
	var queries []query
	for i, p := range panels {
		for _, target := range p.Targets {
			source, ok := target.(*prometheus.Dataquery)
			if !ok {
				return nil, fmt.Errorf("panel %d has a query of type %T", i, target)
			}
			q := query{expr: source.Expr}
			for _, label := range legendLabel.FindAllStringSubmatch(orZero(source.LegendFormat), -1) {
				q.labels = append(q.labels, label[1])
			}
			queries = append(queries, q)
		}
	}
	if len(queries) == 0 {
		return nil, errors.New("the panels have no queries")
	}
	for _, v := range board.Templating.List {
		if v.Type != dashboard.VariableTypeQuery {
			continue
		}
		call := labelValues.FindStringSubmatch(orZero(orZero(v.Query).String))
		if call == nil {
			return nil, fmt.Errorf("the variable %s does not call label_values", v.Name)
		}
		queries = append(queries, query{expr: call[1], labels: call[2:]})
	}
	return queries, nil
}

// run fails unless the query returns a series, and each series has the labels.
func (q query) run(server string) error {
	// The comparison drops NaN, which is the quantile of an empty histogram.
	expr := "(" + variables.Replace(q.expr) + ") < +Inf"
	client := http.Client{Timeout: patience}
	resp, err := client.PostForm(server+"/api/v1/query", url.Values{"query": {expr}})
	if err != nil {
		return err
	}
	var answer struct {
		Error string
		Data  struct {
			Result []struct{ Metric map[string]string }
		}
	}
	switch err := errors.Join(json.NewDecoder(resp.Body).Decode(&answer), resp.Body.Close()); {
	case err != nil:
		return err
	case answer.Error != "":
		return errors.New(answer.Error)
	case len(answer.Data.Result) == 0:
		return errors.New("no data")
	}
	for _, series := range answer.Data.Result {
		for _, label := range q.labels {
			if series.Metric[label] == "" {
				return fmt.Errorf("%v lacks the label %s", series.Metric, label)
			}
		}
	}
	return nil
}

// orZero reads an optional field.
func orZero[T any](field *T) (value T) {
	if field != nil {
		value = *field
	}
	return value
}
