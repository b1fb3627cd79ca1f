"""Works out from NetBox's models what the deletion of an object involves."""

from typing import Any


class Deletion:
    """NetBox refuses to delete an object that is in use, so its users have to be detached or deleted first."""

    def __init__(self, instance: Any) -> None:
        # The objects to delete through the API. All but the last cannot exist without the last.
        self.order: list[Any] = []
        # The objects whose reference NetBox clears.
        self.referrers: list[Any] = []
        self._optional_users: list[tuple[Any, str]] = []
        self._deleted: set[Any] = set()
        self._visit(instance)
        self.order.append(instance)

    def detach_users(self) -> None:
        """Clears the optional references that would prevent the deletion."""
        for user, field in self._optional_users:
            type(user).objects.filter(pk=user.pk).update(**{field: None})

    def _visit(self, instance: Any) -> None:
        if instance in self._deleted:
            return
        self._deleted.add(instance)
        for relation in instance._meta.get_fields(include_hidden=True):
            if type(relation).__name__ == "GenericRelation" and relation.related_model._meta.app_label != "extras":
                for part in getattr(instance, relation.name).order_by("pk"):
                    self._visit(part)
            elif type(relation).__name__ in ("ManyToOneRel", "OneToOneRel"):
                self._follow(instance, relation)

    def _follow(self, instance: Any, relation: Any) -> None:
        rule, field = relation.on_delete.__name__, relation.field
        for other in relation.related_model._base_manager.filter(**{field.name: instance}).order_by("pk"):
            if rule == "SET_NULL":
                self.referrers.append(other)
            elif rule == "PROTECT" and field.null:
                self._optional_users.append((other, field.name))
            else:
                self._visit(other)
                if rule != "CASCADE":
                    self.order.append(other)
