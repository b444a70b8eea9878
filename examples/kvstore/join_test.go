package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/copycat-replication/copycat/internal/testing/nodetest"
)

func TestProbesAnswerBeforeTheNodeJoins(t *testing.T) {
	s, host := newShell(t), nodetest.OwnHost()
	server, await := s.start(fmt.Sprintf("serve -dir a -host %s -http %[1]s:7004 -peers %[1]s:7005 -join-timeout 100ms", host))
	defer func() { must(t, server.Process.Kill()) }()
	await("still waiting")
	client := http.Client{Timeout: 10 * time.Second}
	for path, want := range map[string]int{"/livez": 200, "/readyz": 503, "/v1/keys/k": 503, "/v1/watch": 200, "/healthz/": 404} {
		request, err := http.NewRequest("GET", "http://"+host+":7004"+path, nil)
		must(t, err)
		request.Header.Set("Accept", "text/event-stream")
		if strings.HasPrefix(path, "/v1/") || want == 404 {
			request.Header.Set("Authorization", "Bearer secret")
		}
		response, err := client.Do(request)
		must(t, err)
		if must(t, response.Body.Close()); response.StatusCode != want {
			t.Errorf("%s: got %s, want %d", path, response.Status, want)
		}
	}
}
