"""Tasks whose states and attempts test_provider.py checks. All of them have retries."""

import os
from datetime import timedelta
from pathlib import Path

from airflow.sdk import DAG
from strongroom_provider.operators import StrongroomBackupOperator, StrongroomDrillOperator
from strongroom_provider.sensors import StrongroomProtectedSensor


def end_outage(context):
    database = Path(os.environ["TEST_DATABASE"])
    database.with_suffix(".offline").rename(database)


with DAG(dag_id="outcomes", default_args={"retries": 2, "retry_delay": timedelta(0)}):
    outage = StrongroomBackupOperator(task_id="outage", source="cmdb", on_retry_callback=end_outage)
    outage >> StrongroomProtectedSensor(task_id="fresh", source="cmdb", started_after="{{ dag_run.run_after }}")
    outage >> StrongroomDrillOperator(task_id="failed_drill", playbook="{{ dag_run.conf.playbook }}")
    StrongroomBackupOperator(task_id="unknown_source", source="missing")
