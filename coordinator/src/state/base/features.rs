//! The row with the enabled feature level, on which commands of every module depend.

use strongroom_core::features::FeatureLevel;

use crate::state::base::tables::tables;

tables! {
    /// The enabled feature level. The row does not exist at level 0, so that members of older releases compute the same
    /// state digest.
    Features = FEATURES: () => FeatureLevel;
}
