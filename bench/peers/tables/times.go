//go:build linux

package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// This file has the work on records that have a time: jobs for later, and keys that expire.

// timedStore acts on each item at its time.
type timedStore interface {
	// add gives some items a time, and returns the time as the store has rounded it.
	add(first, count int, at time.Time) (due time.Time, _ error)
	// follow reads the log from its end, and calls acted with the key of each item that is delivered or has expired.
	follow(acted func(key string)) (stop func() error, _ error)
	Close() error
}

var timeTrials = []trial{
	{"jobs", "seglog", measureTimes("jobs", openScheduler)}, {"jobs", "NATS", measureTimes("jobs", openNATSSchedules)},
	{"expiry", "seglog", measureTimes("expiry", openExpiring)}, {"expiry", "NATS", measureTimes("expiry", openNATSExpiring)},
}

func measureTimes(work string, open func(dir string) (timedStore, error)) func(string, int, reporter) error {
	return func(dir string, n int, report reporter) (err error) {
		before := heap()
		s, err := open(dir)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.Close()) }()
		began := time.Now()
		if err := addAll(s, n, began.Add(time.Hour)); err != nil {
			return err
		}
		filling := time.Since(began)
		report(work+": heap for each that waits, bytes", (heap()-before)/float64(n))

		idle := min(time.Duration(n)*5*time.Microsecond, 5*time.Second)
		time.Sleep(idle)
		cpu := cpuTime()
		time.Sleep(idle)
		report(work+": CPU time while idle, ms a second", 1e3*float64(cpuTime()-cpu)/float64(idle))

		late, err := measureLateness(s, n, min(n/10, 1000))
		if err != nil {
			return err
		}
		report(work+": 99 % are late by at most, ms", late.Seconds()*1e3)

		at := time.Now().Add(2*filling + 2*time.Second)
		if err := addAll(s, n, at); err != nil {
			return err
		}
		acted, err := await(s, 0, n, at.Add(20*time.Second), nil)
		if err != nil || len(acted) == 0 || acted[0].at.Before(at) {
			return errors.Join(err, errors.New("want some items, and none before its time"))
		}
		report(work+": all due at once, a second", float64(len(acted))/acted[len(acted)-1].at.Sub(at).Seconds())
		return nil
	}
}

func addAll(s timedStore, n int, at time.Time) (err error) {
	for first := 0; first < n && err == nil; first += 1000 {
		_, err = s.add(first, min(1000, n-first), at)
	}
	if err == nil && time.Until(at) < time.Second {
		return errors.New("the store took too long to add the items")
	}
	return err
}

// measureLateness adds an item every 2 ms, each for 3 seconds later, and returns the 99th percentile.
func measureLateness(s timedStore, first, count int) (time.Duration, error) {
	due := make([]time.Time, count)
	acted, err := await(s, first, count, time.Now().Add(2*time.Minute), func() (err error) {
		for i := 0; i < count && err == nil; i++ {
			due[i], err = s.add(first+i, 1, time.Now().Add(3*time.Second))
			time.Sleep(2 * time.Millisecond)
		}
		return err
	})
	if err != nil || len(acted) < count {
		return 0, errors.Join(err, fmt.Errorf("%d of %d items have come", len(acted), count))
	}
	var late []time.Duration
	for _, a := range acted {
		late = append(late, a.at.Sub(due[a.number-first]))
	}
	if slices.Sort(late); late[0] < 0 {
		return 0, fmt.Errorf("an item came %v early", -late[0])
	}
	return late[count*99/100], nil
}

type action struct {
	number int
	at     time.Time
}

// await calls `meanwhile`, and collects the actions on some items until it has all, or until a deadline. Each must come once.
func await(s timedStore, first, count int, deadline time.Time, meanwhile func() error) ([]action, error) {
	var mu sync.Mutex
	var wrong error
	acted, seen, all := make([]action, 0, count), make([]bool, count), make(chan struct{})
	stop, err := s.follow(func(key string) {
		mu.Lock()
		defer mu.Unlock()
		number, err := strconv.Atoi(key[strings.LastIndexByte(key, '.')+1:])
		if i := number - first; err != nil || i < 0 || i >= count || seen[i] {
			wrong = fmt.Errorf("%s is not due, or has come twice", key)
			return
		}
		seen[number-first] = true
		if acted = append(acted, action{number, time.Now()}); len(acted) == count {
			close(all)
		}
	})
	if err != nil {
		return nil, err
	}
	if meanwhile != nil {
		err = meanwhile()
	}
	if err == nil {
		select {
		case <-all:
		case <-time.After(time.Until(deadline)):
		}
	}
	err = errors.Join(err, stop())
	mu.Lock()
	defer mu.Unlock()
	return acted, errors.Join(err, wrong)
}

func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // it fails only for a bad argument
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
