// Package dynamic keeps the settings of groups and the levels of features, which clients change while
// the server runs. It stores them in the file seglog.settings.
package dynamic
