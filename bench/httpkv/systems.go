package main

import (
	"bufio"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/copycat-replication/copycat/bench/internal/ports"
)

// system is a store under test. Its processes end with ctx, and running counts them.
type system struct {
	name     string
	start    func(ctx context.Context, dir string, running *sync.WaitGroup) (urls []string, err error)
	requests func(key, value string) (put, get request)
}

func kvstore(binary string, shards int) system {
	start := func(ctx context.Context, dir string, running *sync.WaitGroup) (urls []string, err error) {
		cmd := exec.CommandContext(ctx, binary, "setup", "bench", "3", strconv.Itoa(shards))
		cmd.Env, cmd.Stderr = []string{"KVSTORE_HOME=" + dir}, os.Stderr
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		output, err := cmd.StdoutPipe()
		if err != nil {
			return nil, err
		}
		if err := cmd.Start(); err != nil {
			return nil, err
		}
		// setup lists its servers once every shard has three voters.
		for lines := bufio.NewScanner(output); len(urls) < 3 && lines.Scan(); {
			urls = append(urls, strings.Fields(lines.Text())[1])
		}
		if len(urls) < 3 {
			return nil, fmt.Errorf("setup ended early: %v", cmd.Wait())
		}
		running.Go(func() { _ = cmd.Wait() })
		return urls, nil
	}
	return system{"kvstore", start, func(key, value string) (put, get request) {
		return request{"PUT", "/v1/keys/" + key, value, `"revision"`}, request{"GET", "/v1/keys/" + key, "", value}
	}}
}

func etcd(binary string) system {
	start := func(ctx context.Context, dir string, running *sync.WaitGroup) (urls []string, err error) {
		at, err := ports.Keep(dir, 6)
		if err != nil {
			return nil, err
		}
		cluster := fmt.Sprintf("0=http://%s,1=http://%s,2=http://%s", at[0].Address, at[1].Address, at[2].Address)
		for i := range 3 {
			name, peer, url := strconv.Itoa(i), "http://"+at[i].Address, "http://"+at[3+i].Address
			cmd := exec.CommandContext(ctx, binary, "--name", name, "--data-dir", filepath.Join(dir, name), "--initial-cluster", cluster,
				"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--listen-client-urls", url, "--advertise-client-urls", url,
				"--logger", "zap", "--log-level", "error")
			cmd.Env, cmd.Stderr = []string{}, os.Stderr
			if err := cmd.Start(); err != nil {
				return nil, err
			}
			running.Go(func() { _ = cmd.Wait() })
			urls = append(urls, url)
		}
		return urls, awaitEtcd(ctx, urls)
	}
	return system{"etcd", start, func(key, value string) (put, get request) {
		key, value = base64.StdEncoding.EncodeToString([]byte(key)), base64.StdEncoding.EncodeToString([]byte(value))
		return request{"POST", "/v3/kv/put", fmt.Sprintf(`{"key":%q,"value":%q}`, key, value), `"revision"`},
			request{"POST", "/v3/kv/range", fmt.Sprintf(`{"key":%q}`, key), value} // linearizable by default
	}}
}

func awaitEtcd(ctx context.Context, urls []string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	client, probe := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}, request{"GET", "/health", "", `"true"`}
	for _, url := range urls {
		for probe.send(ctx, client, url) != nil {
			if ctx.Err() != nil {
				return fmt.Errorf("%s is not healthy: %w", url, ctx.Err())
			}
			time.Sleep(100 * time.Millisecond)
		}
	}
	return nil
}
