// An operator changes the installation and reads all of it.
@id("operators")
permit (
    principal in Role::"operator",
    action in [Action::"connect", Action::"operate", Action::"read"],
    resource
);

// An auditor reads all of it and changes nothing.
@id("auditors")
permit (
    principal in Role::"auditor",
    action in [Action::"connect", Action::"read"],
    resource
);

// Every role sees the state of the cluster, and can present a one-time password.
@id("everyone")
permit (
    principal is Operator,
    action in [Action::"connect", Action::"view", Action::"totp.verify"],
    resource
)
when
{
    principal in
        [Role::"operator",
         Role::"auditor",
         Role::"viewer",
         Role::"backup-operator",
         Role::"restore-operator",
         Role::"security-officer"]
};

@id("viewers")
permit (principal in Role::"viewer", action == Action::"restore.review", resource);

@id("backup-operators")
permit (principal in Role::"backup-operator", action in Action::"back-up", resource);

@id("restore-operators")
permit (principal in Role::"restore-operator", action in Action::"restore", resource);

@id("security-officers")
permit (principal in Role::"security-officer", action in Action::"secure", resource);

// Limited roles allow nothing outside their sources.
@id("scopes")
forbid (principal, action, resource)
unless { context.in_scope };
