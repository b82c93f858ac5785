// Package topicfile reads and writes seglog.topics, the stored settings of the topics of a
// log directory, and the broker settings that give them defaults.
package topicfile
