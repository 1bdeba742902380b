"""Books money exactly once with Django. The variables PGHOST, PGUSER and PGDATABASE select the database."""

import os

import django
from django.db import models, transaction

from agenthub import App, SyncJob

os.environ.setdefault("DJANGO_SETTINGS_MODULE", "settings")
django.setup()
app = App()


class Account(models.Model):
    name = models.TextField(primary_key=True)
    euros = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "accounts"


class Booking(models.Model):
    step_key = models.TextField(primary_key=True)
    account = models.TextField()
    euros = models.IntegerField()

    class Meta:
        app_label = "shop"
        db_table = "bookings"


def book(step_key: str, account: str, euros: int) -> None:
    with transaction.atomic():
        _, is_new = Booking.objects.get_or_create(step_key=step_key, defaults={"account": account, "euros": euros})
        if is_new:
            Account.objects.filter(name=account).update(euros=models.F("euros") + euros)


@app.handler("type:credit")
def credit(account: str, job: SyncJob) -> str:
    """Credits 5 euros at once, and 40 more after an approval."""
    job.step("voucher", lambda: book(job.step_key, account, 5))
    if not job.ask("Refund 40 euros?", answer=bool, answerers=["group:clerks"]):
        return "refused"
    job.step("refund", lambda: book(job.step_key, account, 40))
    return "refunded"
