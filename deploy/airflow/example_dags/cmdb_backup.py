"""Backs up the source `cmdb` every night, waits for its copies, and tests the snapshot."""

from datetime import timedelta

from airflow.sdk import DAG
from strongroom_provider.operators import StrongroomBackupOperator, StrongroomDrillOperator, StrongroomVerifyOperator
from strongroom_provider.sensors import StrongroomProtectedSensor

with DAG(
    dag_id="cmdb_backup",
    schedule="0 2 * * *",
    max_active_runs=1,
    default_args={"retries": 3, "retry_delay": timedelta(minutes=5)},
):
    backup = StrongroomBackupOperator(task_id="backup", source="cmdb", tags=["airflow"], require_protected=False)
    snapshot = backup.output["snapshot"]
    protected = StrongroomProtectedSensor(
        task_id="protected", source="cmdb", snapshot=snapshot, mode="reschedule", poke_interval=60, timeout=3600
    )
    verify = StrongroomVerifyOperator(task_id="verify", snapshot=snapshot, read_data=True)
    drill = StrongroomDrillOperator(task_id="drill", source="cmdb", snapshot=snapshot)

    backup >> protected >> verify >> drill
