"""A node's access control: the users in effect, the ACL file and ACL LOG."""
