//go:build linux

package main

var timeTrials = []trial{}
