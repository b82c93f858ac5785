// Package access holds the users of a server, with their rights and quotas.
//
//	users, err := access.Create("users.json")
//	...
//	err = users.Update(func(p *access.Policy) error {
//		p.Grant(access.Allow("shop", kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "orders"))
//		return p.SetPassword("shop", password)
//	})
//	...
//	srv, err := server.New(dir, server.Options{Security: server.Security{Users: users}})
//
// "logtool users", kafka-configs and kafka-acls change the same file.
//
// # The users file
//
// The file is JSON of at most 16 MiB, and a reader refuses unknown keys. A writer locks FILE.lock, reads the
// file again, and replaces it atomically with the mode 0600.
//
//	version  1
//	users    A User for each name: "admin", and "credentials" for SCRAM-SHA-256 and SCRAM-SHA-512. A
//	         credential has the "salt", "stored_key" and "server_key" of RFC 5802 in base64, and from
//	         4,096 to 16,384 "iterations". Salts of 26 characters from A-Z and 2-7 mark the hashes of one password.
//	acls     A list of ACLs, as in the example below.
//	quotas   For each name, or "*" for the default: "producer_byte_rate" and "consumer_byte_rate".
//
// The host of an [ACL] can also be an IP address, or a network such as 10.0.0.0/8.
//
//	{"principal": "User:shop", "host": "*", "permission": "ALLOW", "operation": "WRITE",
//	 "resource": "TOPIC", "pattern": "PREFIXED", "name": "orders"}
package access
