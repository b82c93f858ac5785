//go:build !unix

package main

func descriptorRows() []row { return nil }
