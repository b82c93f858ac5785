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
package access
