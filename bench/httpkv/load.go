package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// request succeeds if its response has status 200 and contains want.
type request struct{ method, path, body, want string }

func (r request) send(ctx context.Context, client *http.Client, url string) error {
	req, err := http.NewRequestWithContext(ctx, r.method, url+r.path, strings.NewReader(r.body))
	if err != nil {
		return err
	}
	response, err := client.Do(req)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(response.Body)
	if err == nil && (response.StatusCode != http.StatusOK || !strings.Contains(string(body), r.want)) {
		err = fmt.Errorf("%s %s: %s: %s", r.method, r.path, response.Status, body)
	}
	return errors.Join(err, response.Body.Close())
}

type result struct {
	rate     float64
	p50, p99 time.Duration
}

func (r result) String() string {
	return fmt.Sprintf("%.0f op/s (p50 %.1f ms, p99 %.1f ms)", r.rate, r.p50.Seconds()*1e3, r.p99.Seconds()*1e3)
}

func median(results []result) result {
	slices.SortFunc(results, func(a, b result) int { return cmp.Compare(a.rate, b.rate) })
	return results[len(results)/2]
}

// measure runs one round on a fresh cluster.
func measure(ctx context.Context, s system, o options) (put, get result, err error) {
	dir, err := os.MkdirTemp(o.dir, s.name)
	if err != nil {
		return put, get, err
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, stop := context.WithTimeout(ctx, 3*o.duration+10*time.Minute)
	defer stop()
	urls, err := s.start(ctx, dir, &running)
	if err != nil {
		return put, get, err
	}
	puts, gets := make([]request, o.keys), make([]request, o.keys)
	for i := range puts {
		puts[i], gets[i] = s.requests(fmt.Sprint("key", i), fmt.Sprintf(`"%0*d"`, o.size-2, i))
	}
	l := load{&http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: o.clients}}, urls, o.clients}
	defer l.client.CloseIdleConnections()
	_, warmErr := l.run(ctx, puts, o.duration/5)
	put, putErr := l.run(ctx, puts, o.duration)
	get, getErr := l.run(ctx, gets, o.duration)
	return put, get, cmp.Or(warmErr, putErr, getErr)
}

type load struct {
	client  *http.Client
	urls    []string
	clients int
}

// run cycles through the requests for d, and at least once. Any failure ends it.
func (l load) run(ctx context.Context, requests []request, d time.Duration) (result, error) {
	group, ctx := errgroup.WithContext(ctx)
	var next atomic.Int64
	latencies, began := make([][]time.Duration, l.clients), time.Now()
	for c := range l.clients {
		group.Go(func() error {
			for {
				i, sent := int(next.Add(1)-1), time.Now()
				if i >= len(requests) && sent.Sub(began) > d {
					return nil
				}
				if err := requests[i%len(requests)].send(ctx, l.client, l.urls[c%len(l.urls)]); err != nil {
					return err
				}
				latencies[c] = append(latencies[c], time.Since(sent))
			}
		})
	}
	if err := group.Wait(); err != nil {
		return result{}, err
	}
	elapsed, all := time.Since(began), slices.Concat(latencies...)
	slices.Sort(all)
	return result{float64(len(all)) / elapsed.Seconds(), all[len(all)/2], all[len(all)*99/100]}, nil
}
