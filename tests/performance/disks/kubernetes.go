// The bytes that the Kubernetes workload of `oxetcd bench` writes next to the aged store.

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"oxetcd/tests/launcher/step"
)

// generator is the binary of oxetcd, which sends the load to both servers. It may be empty.
var generator string

// A report has the fields of the generator's report that the table shows.
type report struct {
	Outcome struct {
		Counters map[string]float64
		Ops      float64
		Latency  struct {
			P99  float64 `json:"p99_us"`
			P999 float64 `json:"p999_us"`
			Max  float64 `json:"max_us"`
		}
		SlowRequests []struct {
			Ended   int64 `json:"ended_unix_us"`
			Latency int64 `json:"latency_us"`
		} `json:"slow_requests"`
	}
	Costs struct {
		BytesPerRequest float64 `json:"disk_bytes_per_op"`
	}
}

// measureKubernetes counts two compaction cycles of four times -quiet. They begin half a cycle after
// the first compaction, which also removes the aged store's last epoch.
func measureKubernetes(pods int) measurement {
	return func(tb *testbed, newPhase func() *phase) result {
		m, p := tb.Members[0], newPhase()
		period := 4 * *quiet
		file := filepath.Join(tb.Dir, "report.json")
		command := []string{generator, "bench", "kubernetes", "--endpoints=" + m.Address(),
			fmt.Sprint("--server-pid=", m.PID()), fmt.Sprint("--initial-pods=", pods), fmt.Sprint("--rate=", p.rate),
			fmt.Sprint("--compact-interval=", period), fmt.Sprint("--warmup=", 3*period/2), fmt.Sprint("--duration=", 2*period),
			"--json=" + file}

		// The generator sends the requests, so the phase only polls /readyz.
		p.rate = 0
		p.observe(func(context.Context) { run(command...) })
		step.Check(p.err)

		var r report
		step.Check(json.Unmarshal(step.Must(os.ReadFile(file)), &r))
		step.Require(r.Costs.BytesPerRequest > 0, "the generator counted no bytes at the device")
		return result{p.outcome, []reading{
			{kilobytesPerRequest, r.Costs.BytesPerRequest / 1e3},
			{compactions, r.Outcome.Counters["compactions"]},
		}}
	}
}
