package main

import (
	"fmt"
	"log"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// progress is what all producers and consumers have done since the start of the warm-up.
type progress struct {
	pushed, acked atomic.Int64

	mutex     sync.Mutex // guards the rest
	delivered []bool     // by sequence
	latencies []time.Duration
}

// deliver records a message that arrived `now` after the start. Its latency starts when it was due.
func (p *progress) deliver(sequence int, now time.Duration) {
	p.mutex.Lock()
	defer p.mutex.Unlock()

	for len(p.delivered) <= sequence {
		p.delivered = append(p.delivered, false)
	}
	if p.delivered[sequence] {
		log.Fatalf("message %d was delivered twice", sequence)
	}
	p.delivered[sequence] = true

	if *rate > 0 && due(sequence) >= duration(*warmUp) {
		p.latencies = append(p.latencies, now-due(sequence))
	}
}

type sample struct {
	time              time.Time
	messages          int64
	serverCPU, ownCPU float64
}

// cpuSeconds is the user and system time of a process; see proc_pid_stat(5).
func cpuSeconds(pid int) float64 {
	const ticksPerSecond = 100
	stat := string(must(os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))))
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	return float64(must(strconv.Atoi(fields[11]))+must(strconv.Atoi(fields[12]))) / ticksPerSecond
}

func (p *progress) sample() sample {
	counted := &p.acked
	if *consumers == 0 {
		counted = &p.pushed
	}
	return sample{time.Now(), counted.Load(), cpuSeconds(*serverPid), cpuSeconds(os.Getpid())}
}

// result has the fields that message_load prints for the same measurements.
func (p *progress) result(first, last sample) map[string]float64 {
	p.mutex.Lock()
	defer p.mutex.Unlock()

	elapsed := last.time.Sub(first.time).Seconds()
	result := map[string]float64{
		"messages_per_s":  math.Round(float64(last.messages-first.messages) / elapsed),
		"server_cores":    math.Round(1000*(last.serverCPU-first.serverCPU)/elapsed) / 1000,
		"generator_cores": math.Round(1000*(last.ownCPU-first.ownCPU)/elapsed) / 1000,
	}

	if len(p.latencies) > 0 {
		slices.Sort(p.latencies)
		for _, percent := range []int{50, 99} {
			latency := p.latencies[percent*(len(p.latencies)-1)/100]
			result[fmt.Sprintf("delivery_p%d_us", percent)] = float64(latency.Microseconds())
		}
	}
	return result
}
